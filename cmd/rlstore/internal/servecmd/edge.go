package servecmd

import (
	"context"
	"log/slog"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/security/access"
	"github.com/rlstore/rlstore/internal/text/textfile"
	"github.com/rlstore/rlstore/internal/util/logqueue"
	"github.com/rlstore/rlstore/observe/tracing"
	"github.com/rlstore/rlstore/server/edge"
	"github.com/rlstore/rlstore/server/edge/proxy"
)

// NewEdge returns the edge command.
func NewEdge(a *cli.App) *cobra.Command {
	var cfg edge.Config
	var onlyEndpoints bool
	var labels flagLabels
	cmd := &cobra.Command{
		Use:   "edge",
		Short: "Serve takes close to callers, using leases",
		Long: `Run a stateless process in front of the cluster at --endpoints, as a sidecar or in another region.
It serves takes, peeks, refunds, reservations, permits and checks like a node, using the permissions
of its own token. For leased policies, it serves hot keys from memory without contacting the cluster;
see docs/regions.md. On SIGTERM or SIGINT, it finishes its requests and returns its leases.
SIGHUP has no effect.

With --proxy-addr, it is also a reverse proxy that checks each request and forwards the allowed ones
to your application; see docs/edge-proxy.md.

Each setting can be a flag (--http-addr), an environment variable (RLSTORE_HTTP_ADDR) or a key in
the --config file (http-addr: 127.0.0.1:8201). Flags override variables, and variables override the file.
Here, --timeout is how long a take waits for the cluster, and its default is 2s.`,
		Example: `  # A sidecar
  rlstore edge --endpoints 127.0.0.1:8101 --http-addr 127.0.0.1:8201

  # A reverse proxy that limits the application on port 3000
  rlstore edge --proxy-addr 127.0.0.1:8080 --proxy-to http://127.0.0.1:3000 --proxy-policies site,web`,
		SuggestFor:  []string{"proxy", "sidecar"},
		Annotations: cli.Traits(cli.PrintsNothing),
		Args:        cli.ArgsBetween(0, 0),
		// This runs before the global flags are checked, because the file can set them too.
		PersistentPreRunE: func(cmd *cobra.Command, args []string) (err error) {
			prepareProcess(a)
			if labels, err = loadEdgeFlags(a, cmd, &cfg); err != nil {
				return cli.InvalidUsage(err)
			}
			return cmd.Root().PersistentPreRunE(cmd, args)
		},
		RunE: func(cmd *cobra.Command, _ []string) error {
			var err error
			cfg.CallerTokens, err = access.ReadTokens("--caller-token-file", cfg.CallerTokenFile, textfile.Decode)
			if err != nil {
				return cli.InvalidUsage(labels.locate(err))
			}
			if err := cfg.Validate(); err != nil {
				return cli.InvalidUsage(labels.locate(err))
			}
			cfg.Logger = slog.New(slog.NewTextHandler(logqueue.New(a.Stderr), nil))
			ctx, stop := cli.UntilSignal(cmd.Context())
			defer stop()
			go onEach(ctx, hangups(), func() { cfg.Logger.Info("ignoring SIGHUP; files are reloaded automatically") })
			noteAddress(a, cfg.HTTPAddr, cfg.Logger)
			opts := []client.Option{client.WithLogger(cfg.Logger), client.WithTracer(tracing.Client)}
			if !cmd.Flags().Changed("timeout") && a.Getenv("RLSTORE_TIMEOUT") == "" {
				opts = append(opts, client.WithTimeout(edge.HomeTimeout))
			}
			if onlyEndpoints {
				opts = append(opts, client.WithOnlyEndpoints())
			}
			return withHome(ctx, a, opts, func(ctx context.Context, home *client.Client) error {
				return edge.Run(ctx, cfg, home)
			})
		},
	}
	f := cmd.Flags()
	f.String("config", "", configHelp)
	f.StringVar(&cfg.HTTPAddr, "http-addr", "127.0.0.1:8201", "`address` for HTTP callers")
	f.StringVar(&cfg.RedisAddr, "redis-addr", "", "`address` for Redis clients (default: none)")
	f.StringVar(&cfg.CertsDir, "certs-dir", "", "`directory` with tls.crt and tls.key, for --http-addr and --redis-addr")
	f.StringVar(&cfg.CallerTokenFile, "caller-token-file", "", "`file` with the tokens that callers may send, one per line")
	f.StringSliceVar(&cfg.FailOpen, "fail-open", nil,
		"`policies` to allow in an outage if they aren't cached or, in the proxy, limit only concurrency")
	f.BoolVar(&cfg.Insecure, "insecure", false, "allow other machines to connect without TLS or a token")
	f.BoolVar(&onlyEndpoints, "only-endpoints", false, "connect only to --endpoints, for a cluster behind a gateway")
	f.StringVar(&cfg.Proxy.Addr, "proxy-addr", "", "`address` of the reverse proxy: HOST:PORT or unix:PATH")
	f.StringVar(&cfg.Proxy.To, "proxy-to", "", "the application's `address`: http://HOST:PORT or unix:PATH")
	f.StringSliceVar(&cfg.Proxy.Policies, "proxy-policies", nil,
		"`policies` to check for every request, such as site,web")
	f.StringArrayVar(&cfg.Proxy.Routes, "proxy-route", nil,
		"`route` with further policies for a path prefix, such as 'POST /login=login' (repeatable)")
	f.StringArrayVar(&cfg.Proxy.Exempt, "proxy-exempt", nil,
		"`path` that skips --proxy-policies, such as 'GET /healthz' or /static/ (repeatable)")
	f.StringArrayVar(&cfg.Proxy.Refund, "proxy-refund", nil,
		"`rule` with a policy and the statuses that refund its take, such as web=401,5xx (repeatable)")
	f.StringSliceVar(&cfg.Proxy.Trust, "proxy-trust", nil,
		"`networks` of the proxies in front, or none to ignore X-Forwarded-For")
	f.StringVar(&cfg.Proxy.CORSOrigin, "proxy-cors-origin", "", "`origin` whose pages may read denials, or *")
	f.StringVar(&cfg.Proxy.AccessLog, "proxy-access-log", "",
		"`file` for one JSON line per request, or - for standard output")
	f.DurationVar(&cfg.Proxy.Drain, "proxy-drain", proxy.DefaultDrain,
		"how long open requests may continue after SIGTERM")
	return cmd
}

// withHome runs a service that keeps its counts in the cluster at --endpoints. Afterwards, it returns the leases.
func withHome(ctx context.Context, a *cli.App, opts []client.Option,
	serve func(context.Context, *client.Client) error) error {
	go paceCollector(ctx, a, clientGCPercent)
	home, err := a.NewClient(a.Endpoints, opts...)
	if err != nil {
		return err
	}
	defer home.Close()
	return serve(ctx, home)
}

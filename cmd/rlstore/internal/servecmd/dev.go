package servecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/policycmd"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/policyfiles"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
	"github.com/rlstore/rlstore/server"
	"github.com/rlstore/rlstore/server/config"
)

const (
	// defaultDevNodes is the smallest number of nodes that survives the loss of one.
	defaultDevNodes = 3
	maxDevNodes     = 9
	// setupTimeout is for each request that creates a policy. It is long, because many tests may share the machine.
	setupTimeout = time.Minute
)

// demoPolicy has a limit low enough to exceed by hand.
var demoPolicy = api.Policy{Name: "demo", Limits: []api.Limit{{Rate: 10, Per: api.Duration(time.Second), Burst: 20}}}

type devOptions struct {
	files              policyfiles.Input
	nodes              int
	dataDir            string
	httpPort, raftPort int // of the first node; 0 stands for free ports
	logLevel           string
	fsyncInterval      time.Duration
	webhookSecretFile  string
	shards             int
}

// NewDev returns the dev command.
func NewDev(a *cli.App) *cobra.Command {
	var o devOptions
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Try rlstore with a three-node cluster on this machine",
		Long: `Run three nodes (n1 to n3) in this process, on the loopback interface. There is a policy named
"demo", and takes can include inline limits. Without --data-dir, all data is deleted on
exit.

To test your application, add your policies with -f, as for 'rlstore policy apply'. With
--http-port 0, the nodes use free ports. With -o json, this command prints one line as soon as
it is ready, whose "endpoints" lists the nodes' URLs.`,
		SuggestFor: []string{"demo", "quickstart", "try"},
		Example: `  rlstore dev
  rlstore dev --data-dir data
  rlstore dev --nodes 1 --http-port 0 -o json -f policies/`,
		Annotations: cli.Traits(cli.Offline),
		Args:        cobra.ArbitraryArgs,
		PreRunE:     o.parseArgs,
		RunE:        func(cmd *cobra.Command, _ []string) error { return runDev(cmd.Context(), a, &o) },
	}
	o.files.Register(cmd)
	flags := cmd.Flags()
	flags.IntVar(&o.nodes, "nodes", defaultDevNodes, "`number` of nodes; a single one starts fastest")
	flags.IntVar(&o.shards, "shards", 1, config.ShardsHelp)
	flags.StringVar(&o.dataDir, "data-dir", "",
		"`directory` for the nodes' data (default: a temporary one, deleted on exit)")
	flags.IntVar(&o.httpPort, "http-port", 8101, "API `port` for n1, incremented for each node; 0 picks free ports")
	flags.IntVar(&o.raftPort, "raft-port", 9101,
		"Raft `port` for n1, assigned like --http-port; defaults to 0 if --http-port is 0")
	flags.DurationVar(&o.fsyncInterval, "fsync-interval", 0, config.FsyncIntervalHelp)
	flags.StringVar(&o.webhookSecretFile, "webhook-secret-file", "", config.WebhookSecretFileHelp)
	flags.StringVar(&o.logLevel, "log-level", "warn", "log `level`: debug, info, warn or error")
	return cmd
}

func (o *devOptions) parseArgs(cmd *cobra.Command, args []string) error {
	if o.nodes < 1 || o.nodes > maxDevNodes {
		return cli.Usagef("invalid --nodes %d; use 1 to %d", o.nodes, maxDevNodes)
	}
	if o.httpPort == 0 && !cmd.Flags().Changed("raft-port") {
		o.raftPort = 0
	}
	for _, port := range []int{o.httpPort, o.raftPort} {
		if highest := 1<<16 - o.nodes; port < 0 || port > highest {
			return cli.Usagef("invalid port %d; use 0 for free ports, or 1 to %d, because each node needs its own",
				port, highest)
		}
	}
	if len(o.files.Paths) == 0 {
		return cli.ArgsBetween(0, 0)(cmd, args)
	}
	return o.files.ParseArgs(cmd, args) // the shell expands -f *.yaml
}

func runDev(ctx context.Context, a *cli.App, o *devOptions) (err error) {
	prepareProcess(a)
	var docs []policydoc.Doc
	if len(o.files.Paths) > 0 {
		if docs, err = o.files.Policies(a, errors.New("no node was started, because a file has errors")); err != nil {
			return err
		}
	}
	var hangup []os.Signal
	if !signal.Ignored(syscall.SIGHUP) { // nohup ignores it
		hangup = []os.Signal{syscall.SIGHUP}
	}
	ctx, stop := cli.UntilSignal(ctx, hangup...)
	defer stop()
	isTemporary := o.dataDir == ""
	if isTemporary {
		dir, err := os.MkdirTemp("", "rlstore-dev-")
		if err != nil {
			return err
		}
		defer os.RemoveAll(dir)
		o.dataDir = dir
	}
	fmt.Fprintf(a.Stderr, "Starting %s ...\n", describe.Count(o.nodes, "node", "nodes"))
	nodes, err := openDevNodes(a, o)
	if err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	for _, s := range nodes {
		g.Go(func() error {
			if !isTemporary {
				return s.Run(ctx)
			}
			// There is nothing to save, and an orderly stop waits 5 s for a connection that a client has not used yet.
			context.AfterFunc(ctx, func() { s.Abort(nil) })
			return s.Run(context.WithoutCancel(ctx))
		})
	}
	g.Go(func() error {
		for _, s := range nodes {
			select {
			case <-s.Ready():
			case <-ctx.Done():
				return nil
			}
		}
		if err := createPolicies(ctx, a, nodes[0], docs); err != nil {
			if ctx.Err() != nil {
				return nil // the user stopped the cluster
			}
			return err
		}
		return printWelcome(a, o, nodes)
	})
	return g.Wait()
}

// createPolicies applies docs. Then it creates the demo policy, unless they or an earlier run have one of that name.
func createPolicies(ctx context.Context, a *cli.App, node *server.Server, docs []policydoc.Doc) error {
	c, err := client.New([]string{node.HTTPURL()}, client.WithTimeout(setupTimeout))
	if err != nil {
		return err
	}
	defer c.Close()
	if err := policycmd.Apply(ctx, a, c, docs); err != nil {
		return err
	}
	if _, err := cli.EnsurePolicy(ctx, c, demoPolicy); err != nil {
		return cli.WithSubject("cannot create policy "+demoPolicy.Name, err)
	}
	return nil
}

// printWelcome prints the address and commands to paste.
func printWelcome(a *cli.App, o *devOptions, nodes []*server.Server) error {
	var urls []string
	for _, s := range nodes {
		urls = append(urls, s.HTTPURL())
	}
	const body = `{"policy":"demo","key":"user:42"}`
	curl := fmt.Sprintf("curl -s %s/v1/take -H 'Content-Type: application/json' -d '%s'", urls[0], body)
	endpoints := ""
	if urls[0] != cli.DefaultEndpoint {
		endpoints = " --endpoints " + strings.Join(urls, ",")
	}
	take := "rlstore take demo user:42" + endpoints
	answer := struct {
		Endpoints []string `json:"endpoints"`
		DataDir   string   `json:"data_dir"`
		Curl      string   `json:"curl"`
		Take      string   `json:"take"`
	}{urls, o.dataDir, curl, take}
	fmt.Fprintf(a.Stderr, "The cluster is ready at %s. Its data is in %s. Press Ctrl-C to stop it.\n"+
		"The dashboard is at %s/ui/.\n\n"+
		"Take a token in another terminal, then explore the other commands:\n\n",
		strings.Join(urls, ", "), o.dataDir, urls[0])
	return a.Print(answer, func(w io.Writer) {
		fmt.Fprintf(w, "%s\n%s\nrlstore status%s\nrlstore --help\n", curl, take, endpoints)
	})
}

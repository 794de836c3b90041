package servecmd

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/util/logqueue"
	"github.com/rlstore/rlstore/observe/tracing"
	"github.com/rlstore/rlstore/server"
	"github.com/rlstore/rlstore/server/envoy"
)

// NewRatelimit returns the ratelimit command.
func NewRatelimit(a *cli.App) *cobra.Command {
	var check bool
	cmd := &cobra.Command{
		Use:   "ratelimit",
		Short: "Run Envoy's rate-limit service, without Redis",
		Long: `Run a replacement for envoyproxy/ratelimit. It uses the same environment variables, files and
ports; see docs/envoy.md.

With RLSTORE_ENDPOINTS, it keeps its counts in that cluster, and you can run any number of replicas.
Otherwise, it runs its own node, with the flags of 'rlstore serve'. That node picks free loopback
ports unless you choose addresses. Without --join or --bootstrap-expect, its counts aren't shared.`,
		Example: `  # Serve the rules in ./config
  RUNTIME_ROOT=. RLSTORE_ENDPOINTS=127.0.0.1:8101 rlstore ratelimit

  # Validate those files
  RUNTIME_ROOT=. rlstore ratelimit --check`,
		SuggestFor: []string{"envoy", "rls"},
		Args:       cli.ArgsBetween(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if check {
				return checkRules(a)
			}
			return runRatelimit(cmd, a)
		},
	}
	cmd.Flags().BoolVar(&check, "check", false, "print the errors and warnings about the rules, and exit")
	registerSettings(cmd.Flags())
	return cmd
}

// checkRules fails if the rules have errors or warnings. It opens no ports and needs no cluster.
func checkRules(a *cli.App) error {
	s, err := envoy.ReadSettings(a.Getenv, a.Stderr)
	if err != nil {
		return cli.InvalidUsage(err)
	}
	for _, warning := range s.Warnings {
		fmt.Fprintln(a.Stderr, "warning:", warning)
	}
	files, options := s.RuleFiles()
	if files == nil {
		return cli.Usagef("--check only reads files, but CONFIG_TYPE says that the rules come over xDS")
	}
	warnings, err := files.Check(options)
	var problems []string
	if err != nil {
		problems = append(problems, "error: "+strings.ReplaceAll(err.Error(), "\n", "\nerror: "))
	}
	for _, w := range warnings {
		problems = append(problems, "warning: "+w.String())
	}
	if problems == nil {
		fmt.Fprintln(a.Stdout, "The rules have no errors or warnings.")
		return nil
	}
	return errors.New(strings.Join(problems, "\n"))
}

func runRatelimit(cmd *cobra.Command, a *cli.App) error {
	prepareProcess(a)
	s, err := envoy.ReadSettings(a.Getenv, logqueue.New(a.Stderr))
	if err != nil {
		return cli.InvalidUsage(err)
	}
	ctx, stop := cli.UntilSignal(cmd.Context(), syscall.SIGHUP)
	defer stop()
	if a.Getenv("RLSTORE_ENDPOINTS") == "" && !cmd.Flags().Changed("endpoints") {
		return ratelimitWithNode(ctx, a, cmd, s)
	}
	opts := []client.Option{client.WithLogger(s.Log), client.WithTracer(tracing.Client)}
	return withHome(ctx, a, opts, func(ctx context.Context, home *client.Client) error {
		return envoy.Run(ctx, s, adapter.StoreOf(home))
	})
}

// ratelimitWithNode runs the service on a node in this process.
func ratelimitWithNode(ctx context.Context, a *cli.App, cmd *cobra.Command, s *envoy.Settings) error {
	cfg, err := loadConfig(a, cmd.Flags())
	if err != nil {
		return err
	}
	if !cfg.IsSet("log-level") && !cfg.IsSet("log-format") {
		cfg.Logger = s.Log
	}
	if !cfg.IsSet("http-addr") && !cfg.IsSet("http-advertise") {
		cfg.HTTPAddr, cfg.HTTPAdvertise = "127.0.0.1:0", ""
	}
	if !cfg.IsSet("raft-addr") && !cfg.IsSet("raft-advertise") {
		cfg.RaftAddr, cfg.RaftAdvertise = "127.0.0.1:0", ""
	}
	alone := !cfg.IsSet("join") && !cfg.IsSet("bootstrap-expect")
	if alone {
		cfg.BootstrapExpect = 1
		intended, _ := strconv.ParseBool(a.Getenv("RLSTORE_STANDALONE"))
		if !intended && a.Getenv("KUBERNETES_SERVICE_HOST") != "" {
			return errors.New("each replica would count separately; " +
				"set RLSTORE_ENDPOINTS to a cluster, or RLSTORE_STANDALONE=true if there is only one replica")
		}
	}
	node, err := server.New(cfg, server.WithOverloadMonitor())
	if alone && server.IsDataDirUnusable(err) {
		return fmt.Errorf("cannot store counts; set RLSTORE_ENDPOINTS to a cluster, "+
			"or RLSTORE_DATA_DIR to a writable directory that no other process uses: %w", err)
	}
	if err != nil {
		return err
	}
	if alone {
		s.Log.Warn("this process keeps its own counts; to share them, set RLSTORE_ENDPOINTS",
			"data", cfg.DataDir, "api", node.HTTPURL())
	}
	return node.RunWith(ctx, func(ctx context.Context) error { return envoy.Run(ctx, s, node.Store()) })
}

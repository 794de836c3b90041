package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rlstore/rlstore/internal/server"
)

// registerSettings registers a flag for each setting of a node.
func registerSettings(flags *pflag.FlagSet) {
	flags.String("config", "", "YAML `file` containing these settings, with flag names as keys")
	for _, s := range server.Settings {
		if s.IsBool() {
			flags.Bool(s.Name, false, s.About)
			continue
		}
		flags.String(s.Name, s.Default(), s.About)
	}
}

// loadConfig reads a node's settings. Flags take precedence over the environment, and the environment over
// the file.
func (a *app) loadConfig(flags *pflag.FlagSet) (server.Config, error) {
	set := map[string]string{}
	flags.Visit(func(f *pflag.Flag) { set[f.Name] = f.Value.String() })
	file, ok := set["config"]
	if !ok {
		file = a.getenv("RLSTORE_CONFIG")
	}
	cfg, err := server.Load(server.Sources{File: file, Env: a.lookupEnv, Flags: set})
	if err != nil {
		return cfg, &usageError{err}
	}
	return cfg, nil
}

func newServe(a *app) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "serve",
		Short: "Run a node",
		Long: `Run one node. On SIGTERM or SIGINT, the node hands over the shards that it leads, finishes
its requests and stops. A second signal stops it immediately.

Each setting can be a flag (--node-id), an environment variable (RLSTORE_NODE_ID) or a key in
the --config file (node-id: n1). Flags override variables, and variables override the file.
To see the result, run 'rlstore config print' with the same flags.`,
		Example: `  # A single-node cluster
  rlstore serve --data-dir data --bootstrap-expect 1

  # The first of three nodes. Start the others the same way, with their own ids, certificates and addresses.
  rlstore serve --node-id n1 --data-dir /var/lib/rlstore --bootstrap-expect 3 \
    --certs-dir certs/n1 --root-token-file root.token \
    --http-addr 10.0.0.1:8101 --raft-addr 10.0.0.1:9101 --join 10.0.0.1:9101,10.0.0.2:9101`,
		SuggestFor:  []string{"agent", "run", "server", "start"},
		Annotations: offline,
		Args:        argsBetween(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			useCoarseTimers() // first, because it may restart the program
			cfg, err := a.loadConfig(cmd.Flags())
			if err != nil {
				return err
			}
			return runServe(cmd.Context(), cfg)
		},
	}
	registerSettings(cmd.Flags())
	return cmd
}

func runServe(ctx context.Context, cfg server.Config) error {
	ctx, stop := untilSignal(ctx)
	defer stop()
	s, err := server.New(cfg)
	if err != nil {
		return err
	}
	return s.Run(ctx)
}

// untilSignal returns a context that is canceled by SIGTERM, SIGINT or any of the other signals. A second
// signal kills the process.
func untilSignal(ctx context.Context, others ...os.Signal) (context.Context, context.CancelFunc) {
	ctx, stop := signal.NotifyContext(ctx, append(others, syscall.SIGTERM, syscall.SIGINT)...)
	context.AfterFunc(ctx, stop)
	return ctx, stop
}

package servecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/server"
	"github.com/rlstore/rlstore/server/config"
)

// devNodes is the smallest number of nodes that survives the loss of one.
const devNodes = 3

// demoPolicy has a limit low enough to exceed by hand.
var demoPolicy = api.Policy{Name: "demo", Limits: []api.Limit{{Rate: 10, Per: api.Duration(time.Second), Burst: 20}}}

type devOptions struct {
	dataDir            string
	httpPort, raftPort int
	logLevel           string
	fsyncInterval      time.Duration
	webhookSecretFile  string
}

// NewDev returns the dev command.
func NewDev(a *cli.App) *cobra.Command {
	var o devOptions
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Try rlstore with a three-node cluster on this machine",
		Long: `Run three nodes (n1 to n3) in this process, on the loopback interface. There is a policy named
"demo", and takes can include their own limits. Without --data-dir, all data is deleted on
exit.`,
		SuggestFor: []string{"demo", "quickstart", "try"},
		Example: `  rlstore dev
  rlstore dev --data-dir data`,
		Annotations: cli.Traits(cli.Offline),
		Args:        cli.ArgsBetween(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			for _, port := range []int{o.httpPort, o.raftPort} {
				if port < 1 || port > 1<<16-devNodes {
					return cli.Usagef("invalid port %d; use 1 to %d, because the nodes also need the next %d ports",
						port, 1<<16-devNodes, devNodes-1)
				}
			}
			return runDev(cmd.Context(), a, &o)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&o.dataDir, "data-dir", "",
		"`directory` for the nodes' data (default: a temporary one, deleted on exit)")
	flags.IntVar(&o.httpPort, "http-port", 8101, "API `port` for n1; n2 and n3 use the next two")
	flags.IntVar(&o.raftPort, "raft-port", 9101, "Raft `port` for n1; n2 and n3 use the next two")
	flags.DurationVar(&o.fsyncInterval, "fsync-interval", 0, config.FsyncIntervalHelp)
	flags.StringVar(&o.webhookSecretFile, "webhook-secret-file", "", config.WebhookSecretFileHelp)
	flags.StringVar(&o.logLevel, "log-level", "warn", "log `level`: debug, info, warn or error")
	return cmd
}

func runDev(ctx context.Context, a *cli.App, o *devOptions) error {
	prepareProcess(a)
	var hangup []os.Signal
	if !signal.Ignored(syscall.SIGHUP) { // nohup ignores it
		hangup = []os.Signal{syscall.SIGHUP}
	}
	ctx, stop := cli.UntilSignal(ctx, hangup...)
	defer stop()
	if o.dataDir == "" {
		dir, err := os.MkdirTemp("", "rlstore-dev-")
		if err != nil {
			return err
		}
		defer os.RemoveAll(dir)
		o.dataDir = dir
	}
	fmt.Fprintln(a.Stderr, "Starting three nodes ...")
	var nodes []*server.Server
	for _, cfg := range devConfigs(o) {
		if err := cfg.WithDefaults().Validate(); err != nil {
			return cli.InvalidUsage(err)
		}
		cfg.Logger = cfg.NewLogger(a.Stderr)
		s, err := server.New(cfg)
		if taken, ok := errors.AsType[*server.AddressInUseError](err); ok {
			return fmt.Errorf("the %s address %s is in use by another process; stop it or set --%[1]s-port",
				taken.Name, taken.Addr)
		}
		if err != nil {
			return err
		}
		nodes = append(nodes, s)
	}
	g, ctx := errgroup.WithContext(ctx)
	for _, s := range nodes {
		g.Go(func() error { return s.Run(ctx) })
	}
	g.Go(func() error {
		for _, s := range nodes {
			select {
			case <-s.Ready():
			case <-ctx.Done():
				return nil
			}
		}
		if err := createDemo(ctx, nodes); err != nil {
			if ctx.Err() != nil {
				return nil // the user stopped the cluster
			}
			return cli.WithSubject("cannot create policy "+demoPolicy.Name, err)
		}
		return printWelcome(a, o, nodes)
	})
	return g.Wait()
}

func devConfigs(o *devOptions) []config.Config {
	addr := func(port, i int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port+i)) }
	var join []string
	for i := range devNodes {
		join = append(join, addr(o.raftPort, i))
	}
	var configs []config.Config
	for i := range devNodes {
		id := fmt.Sprintf("n%d", i+1)
		configs = append(configs, config.Config{
			NodeID: id, DataDir: filepath.Join(o.dataDir, id),
			HTTPAddr: addr(o.httpPort, i), RaftAddr: addr(o.raftPort, i),
			BootstrapExpect: devNodes, Join: join,
			AllowInlineLimits: true, LogLevel: o.logLevel, FsyncInterval: o.fsyncInterval,
			WebhookSecretFile: o.webhookSecretFile,
		})
	}
	return configs
}

// createDemo creates the demo policy, unless an earlier run has left it in the data directory.
func createDemo(ctx context.Context, nodes []*server.Server) error {
	c, err := client.New([]string{nodes[0].HTTPURL()})
	if err != nil {
		return err
	}
	defer c.Close()
	_, err = cli.EnsurePolicy(ctx, c, demoPolicy)
	return err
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

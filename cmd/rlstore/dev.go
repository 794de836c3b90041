package main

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

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/server"
)

// devNodes is the smallest number of nodes that survives the loss of one.
const devNodes = 3

// demo is small enough to be denied by hand.
var demo = api.Policy{Name: "demo", Limits: []api.Limit{{Rate: 10, Per: api.Duration(1e9), Burst: 20}}}

type devOptions struct {
	dataDir            string
	httpPort, raftPort int
	logLevel           string
}

func newDev(a *app) *cobra.Command {
	var o devOptions
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Run a cluster of three nodes on this machine, to try rlstore",
		Long: `Run three nodes (n1 to n3) in this process, on the loopback interface. There is a policy named
"demo", and takes can include their own limits. Without --data-dir, all data is deleted at the
end.`,
		SuggestFor: []string{"demo", "quickstart", "try"},
		Example: `  rlstore dev
  rlstore dev --data-dir data`,
		Annotations: offline,
		Args:        argsBetween(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			for _, port := range []int{o.httpPort, o.raftPort} {
				if port < 1 || port > 1<<16-devNodes {
					return usagef("invalid port %d; use 1 to %d, because the nodes also need the next %d ports", port, 1<<16-devNodes, devNodes-1)
				}
			}
			return runDev(cmd.Context(), a, &o)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&o.dataDir, "data-dir", "", "`directory` for the nodes' data (default: a temporary one, deleted at the end)")
	flags.IntVar(&o.httpPort, "http-port", 8101, "API `port` of n1; n2 and n3 use the next two")
	flags.IntVar(&o.raftPort, "raft-port", 9101, "`port` of n1 for other nodes; n2 and n3 use the next two")
	flags.StringVar(&o.logLevel, "log-level", "warn", "log `level`: debug, info, warn or error")
	return cmd
}

func runDev(ctx context.Context, a *app, o *devOptions) (err error) {
	coarseTimers()
	var hangup []os.Signal
	if !signal.Ignored(syscall.SIGHUP) { // as it is under nohup
		hangup = []os.Signal{syscall.SIGHUP}
	}
	ctx, stop := untilSignal(ctx, hangup...)
	defer stop()
	if o.dataDir == "" {
		dir, err := os.MkdirTemp("", "rlstore-dev-")
		if err != nil {
			return err
		}
		defer os.RemoveAll(dir)
		o.dataDir = dir
	}
	fmt.Fprintln(a.err, "Starting three nodes ...")
	var nodes []*server.Server
	for _, cfg := range devConfigs(o) {
		if err := cfg.WithDefaults().Validate(); err != nil {
			return &usageError{err}
		}
		cfg.Logger = cfg.NewLogger(a.err)
		s, err := server.New(cfg)
		if err != nil {
			ours := strings.NewReplacer("--http-addr", "--http-port", "--raft-addr", "--raft-port")
			return &messageError{ours.Replace(err.Error()), err}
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
				return nil // it was stopped
			}
			return fmt.Errorf("cannot create policy %s: %w", demo.Name, err)
		}
		return a.welcome(o, nodes)
	})
	return g.Wait()
}

// devConfigs returns the configuration of each node.
func devConfigs(o *devOptions) []server.Config {
	at := func(port, i int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port+i)) }
	var join []string
	for i := range devNodes {
		join = append(join, at(o.raftPort, i))
	}
	var out []server.Config
	for i := range devNodes {
		id := fmt.Sprintf("n%d", i+1)
		out = append(out, server.Config{
			NodeID: id, DataDir: filepath.Join(o.dataDir, id),
			HTTPAddr: at(o.httpPort, i), RaftAddr: at(o.raftPort, i),
			BootstrapExpect: devNodes, Join: join,
			AllowInlineLimits: true, LogLevel: o.logLevel,
		})
	}
	return out
}

// createDemo creates the policy, unless the data directory has it.
func createDemo(ctx context.Context, nodes []*server.Server) error {
	c, err := client.New([]string{nodes[0].HTTPURL()})
	if err != nil {
		return err
	}
	defer c.Close()
	_, err = c.Policy(ctx, demo.Name)
	if errors.Is(err, client.ErrUnknownPolicy) || errors.Is(err, client.ErrNotFound) {
		_, err = c.PutPolicy(ctx, demo)
	}
	return err
}

// commandName returns how to call this program: it may not be installed.
func commandName() string {
	if path, err := os.Executable(); err == nil && strings.Contains(path, "go-build") {
		return "go run ./cmd/rlstore"
	}
	return "rlstore"
}

// welcome prints the address and commands to paste.
func (a *app) welcome(o *devOptions, nodes []*server.Server) error {
	var urls []string
	for _, s := range nodes {
		urls = append(urls, s.HTTPURL())
	}
	curl := fmt.Sprintf(`curl -s %s/v1/take -H 'Content-Type: application/json' -d '{"policy":"demo","key":"user:42"}'`, urls[0])
	endpoints := ""
	if urls[0] != "http://127.0.0.1:8101" {
		endpoints = " --endpoints " + strings.Join(urls, ",")
	}
	take := commandName() + " take demo user:42" + endpoints
	answer := struct {
		Endpoints []string `json:"endpoints"`
		DataDir   string   `json:"data_dir"`
		Curl      string   `json:"curl"`
		Take      string   `json:"take"`
	}{urls, o.dataDir, curl, take}
	fmt.Fprintf(a.err, "The cluster is ready at %s. Its data is in %s. Press Ctrl-C to stop it.\n"+
		"The dashboard is at %s/ui/.\n\n"+
		"Take a token in another terminal, then see what else there is:\n\n", strings.Join(urls, ", "), o.dataDir, urls[0])
	return a.print(answer, func(w io.Writer) {
		fmt.Fprintf(w, "%s\n%s\n%s status%s\n%[3]s --help\n", curl, take, commandName(), endpoints)
	})
}

package servecmd

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"

	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/util/port"
	"github.com/rlstore/rlstore/raftnode/mesh"
	"github.com/rlstore/rlstore/server"
	"github.com/rlstore/rlstore/server/config"
)

// openDevNodes opens the nodes of the dev command. It listens on all ports first, because the nodes need each other's
// addresses, and a port that is in use must not leave the data of only some nodes behind.
func openDevNodes(a *cli.App, o *devOptions) (nodes []*server.Server, _ error) {
	if err := o.checkDataDir(); err != nil {
		return nil, err
	}
	var listeners []server.Option
	var join []string
	for i := range o.nodes {
		cfg := o.config(i)
		if err := cfg.WithDefaults().Validate(); err != nil {
			return nil, cli.InvalidUsage(err)
		}
		http, err := listen("http", cfg.HTTPAddr, net.KeepAliveConfig{})
		if err != nil {
			return nil, err
		}
		raft, err := listen("raft", cfg.RaftAddr, mesh.KeepAlive)
		if err != nil {
			return nil, err
		}
		listeners, join = append(listeners, server.WithListeners(http, raft)), append(join, raft.Addr().String())
	}
	for i := range o.nodes {
		cfg := o.config(i)
		cfg.Join, cfg.Logger = join, cfg.NewLogger(a.Stderr)
		s, err := server.New(cfg, listeners[i], server.WithOverloadMonitor(), server.WithDockerHost())
		if err != nil {
			return nil, err
		}
		nodes = append(nodes, s)
	}
	return nodes, nil
}

// config returns the settings of a node. The first one has the index 0.
func (o *devOptions) config(index int) config.Config {
	addr := func(first int) string {
		if first == 0 {
			return "127.0.0.1:0"
		}
		return fmt.Sprint("127.0.0.1:", first+index)
	}
	id := fmt.Sprint("n", index+1)
	return config.Config{
		NodeID: id, DataDir: filepath.Join(o.dataDir, id),
		HTTPAddr: addr(o.httpPort), RaftAddr: addr(o.raftPort), BootstrapExpect: o.nodes,
		AllowInlineLimits: true, LogLevel: o.logLevel, FsyncInterval: o.fsyncInterval,
		WebhookSecretFile: o.webhookSecretFile, Shards: o.shards,
	}
}

// checkDataDir rejects the data of a cluster of another size. Too few nodes would wait forever for a majority, and
// additional ones for an approval.
func (o *devOptions) checkDataDir() error {
	had := 0
	for i := range maxDevNodes {
		if _, err := os.Stat(o.config(i).DataDir); err == nil {
			had = i + 1
		}
	}
	if had == 0 || had == o.nodes {
		return nil
	}
	return cli.Usagef("%s has the data of %s, but --nodes is %d; use --nodes %d or an empty directory",
		o.dataDir, describe.Count(had, "node", "nodes"), o.nodes, had)
}

// listen is like [port.Listen], but its error names the flag of the dev command.
func listen(name, addr string, keepAlive net.KeepAliveConfig) (net.Listener, error) {
	l, err := port.Listen(name, addr, keepAlive)
	if errors.As(err, new(*server.AddressInUseError)) {
		return nil, fmt.Errorf("the %s address %s is in use by another process; stop it or set --%[1]s-port", name, addr)
	}
	return l, err
}

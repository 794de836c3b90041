package clustertest

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/server"
	"github.com/rlstore/rlstore/raftnode"
)

// Some tests need things that no flag of rlstore provides: clocks that they can move, or
// snapshots after kilobytes instead of megabytes. In these tests, the test binary runs itself as a
// node, with the same flags and the same server.
const (
	nodeEnv      = "RLSTORE_CLUSTERTEST_NODE"      // if set, run as a node
	clockEnv     = "RLSTORE_CLUSTERTEST_CLOCK"     // file with the clock's offset
	formatEnv    = "RLSTORE_CLUSTERTEST_FORMAT"    // if set, support one more format than the real binary
	snapshotsEnv = "RLSTORE_CLUSTERTEST_SNAPSHOTS" // log bytes between snapshots, and how many to keep: "65536,16384"
)

// useTestBinary makes n run in the test binary.
func useTestBinary(n *node, env ...string) {
	n.Bin = "/proc/self/exe"
	if exe, err := os.Executable(); err == nil {
		n.Bin = exe
	}
	n.Env = append(env, nodeEnv+"=1")
}

// snapshotOften makes n write a snapshot after every 64 KiB of log.
func snapshotOften(n *node) { useTestBinary(n, snapshotsEnv+"=65536,16384") }

// serve is the main function of such a node. args are "serve" and flags of the form --name=value.
func serve(args []string) error {
	cfg, err := server.Load(server.Sources{Flags: process.Flags(args[1:])})
	if err != nil {
		return err
	}
	if os.Getenv(formatEnv) != "" {
		header.Newest++
	}
	var opts []server.Option
	if file := os.Getenv(clockEnv); file != "" {
		clock, err := process.OpenClock(file)
		if err != nil {
			return err
		}
		opts = append(opts, server.WithNode(func(c *raftnode.Config) { c.Clock = clock }))
	}
	if s := os.Getenv(snapshotsEnv); s != "" {
		var interval, trailing uint64
		if _, err := fmt.Sscanf(s, "%d,%d", &interval, &trailing); err != nil {
			return err
		}
		opts = append(opts, server.WithNode(func(c *raftnode.Config) { c.SnapshotBytes, c.TrailingBytes = interval, trailing }))
	}
	s, err := server.New(cfg, opts...)
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	return s.Run(ctx)
}

// Package testnode lets a test binary run as a node, with the same flags and server as `rlstore serve`. It is for tests
// that need something that no flag provides, such as an adjustable clock.
package testnode

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/cluster-test/check"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/raftnode"
	"github.com/rlstore/rlstore/raftnode/clustertime"
	"github.com/rlstore/rlstore/raftnode/mesh"
	"github.com/rlstore/rlstore/server"
	"github.com/rlstore/rlstore/server/config"
)

// Options says how the node differs from a real one.
type Options struct {
	// ClockFile says how far the node's clock is off; see [SetClock].
	ClockFile string
	// SnapshotBytes is how much log there is between snapshots, and TrailingBytes how much of it is kept.
	SnapshotBytes, TrailingBytes uint64
	// NextFormat makes the node support one more format.
	NextFormat bool
	// AppliedDir is a directory in which the node records what it applies; see [ReadApplied].
	AppliedDir string
	// RoundTrip is added to the connections with other nodes.
	RoundTrip time.Duration
}

const optionsEnv = "RLSTORE_TESTNODE"

// Use makes n run in the test binary from its next start on. Its flags must have the form --name=value.
func Use(n *process.Node, o Options) {
	exe, err := os.Executable()
	if err != nil {
		panic(err)
	}
	text, _ := json.Marshal(o)
	n.Bin, n.Env = exe, []string{optionsEnv + "=" + string(text)}
}

// Main runs the node and exits, if this process is one. Call it at the start of TestMain.
func Main() {
	options := os.Getenv(optionsEnv)
	if options == "" {
		return
	}
	if err := serve(options, os.Args[2:]); err != nil {
		fmt.Fprintln(os.Stderr, "Error:", err)
		os.Exit(1)
	}
	os.Exit(0)
}

func serve(options string, args []string) error {
	var o Options
	if err := json.Unmarshal([]byte(options), &o); err != nil {
		return err
	}
	flags := map[string]string{}
	for _, arg := range args {
		name, value, _ := strings.Cut(strings.TrimPrefix(arg, "--"), "=")
		flags[name] = value
	}
	cfg, err := config.Load(config.Sources{Flags: flags})
	if err != nil {
		return err
	}
	if o.NextFormat {
		header.Newest++
	}
	s, err := server.New(cfg, server.WithNode(func(c *raftnode.Config) {
		c.SnapshotBytes, c.TrailingBytes = o.SnapshotBytes, o.TrailingBytes
		if o.ClockFile != "" {
			c.Clock = openClock(o.ClockFile)
		}
		if o.RoundTrip > 0 {
			c.Dial = dialOver(&process.Link{RoundTrip: o.RoundTrip})
		}
		if o.AppliedDir != "" {
			c.OnApply = recordApplied(o.AppliedDir, cfg.NodeID)
		}
	}))
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	return s.Run(ctx)
}

func dialOver(link *process.Link) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, addr string) (net.Conn, error) {
		far, err := mesh.DialTCP(ctx, addr)
		if err != nil {
			return nil, err
		}
		own, near := net.Pipe()
		link.Join(context.Background(), near, far)
		return own, nil
	}
}

// must ends the node if the test's own files fail, because its results would be wrong.
func must(err error) {
	if err != nil {
		panic(err)
	}
}

// SetClock sets how far the clock of a node is ahead of the machine's. It takes effect at once. Call it before the
// node's first start, too.
func SetClock(file string, shift time.Duration) error {
	f, err := os.OpenFile(file, os.O_CREATE|os.O_WRONLY, 0o600) // without truncation, so readers always get a value
	if err != nil {
		return err
	}
	return errors.Join(binary.Write(f, binary.LittleEndian, shift), f.Close())
}

func openClock(file string) clustertime.Clock {
	f, err := os.Open(file)
	must(err)
	return func() int64 {
		var shift [8]byte
		_, err := f.ReadAt(shift[:], 0)
		must(err)
		return clustertime.MonotonicClock() + int64(binary.LittleEndian.Uint64(shift[:]))
	}
}

// recordApplied creates a file for this process, and returns a function that adds a line of JSON to it. Each line is
// a single write, so only the last one of a killed process can be incomplete.
func recordApplied(dir, id string) func(group uint32, l *raft.Log) {
	f, err := os.CreateTemp(dir, id+".*.applied")
	must(err)
	return func(group uint32, l *raft.Log) {
		must(json.NewEncoder(f).Encode(check.Entry{Group: group, Index: l.Index, Term: l.Term, Data: l.Data}))
	}
}

// ReadApplied returns what each process has recorded in dir.
func ReadApplied(dir string) (replicas []*check.Replica, err error) {
	files, _ := filepath.Glob(filepath.Join(dir, "*.applied"))
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		r := &check.Replica{Node: filepath.Base(file)}
		for line := range bytes.Lines(text[:bytes.LastIndexByte(text, '\n')+1]) {
			var e check.Entry
			if err := json.Unmarshal(line, &e); err != nil {
				return nil, fmt.Errorf("%s: %w", file, err)
			}
			r.Entries = append(r.Entries, e)
		}
		replicas = append(replicas, r)
	}
	return replicas, nil
}

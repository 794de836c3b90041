package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/cluster-test/check"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/server"
	"github.com/rlstore/rlstore/raftnode"
	"github.com/rlstore/rlstore/raftnode/disk"
)

// controlEnv names a directory with files that a node and its runner share:
//
//	clock            how far the clock is off; see process.SetClock
//	disk             1 byte, a diskFault
//	applied.N.jsonl  what the node's Nth process applied: one check.Entry per line
//
// It is not on the node's disk, which can be full.
const controlEnv = "RLSTORE_FAULTS_CONTROL"

// These are so small that nodes need snapshots within seconds.
const (
	snapshotBytes = 256 << 10
	trailingBytes = 64 << 10
)

// nodeVerb is `rlstore serve` with the clock and disk of the control directory. args are flags of the
// form --name=value.
func nodeVerb(ctx context.Context, args []string) error {
	cfg, err := server.Load(server.Sources{Flags: process.Flags(args)})
	if err != nil {
		return err
	}
	dir := os.Getenv(controlEnv)
	clock, err := process.OpenClock(filepath.Join(dir, "clock"))
	if err != nil {
		return err
	}
	fault, err := os.Open(filepath.Join(dir, "disk"))
	if err != nil {
		return err
	}
	applied, err := newAppliedFile(dir)
	if err != nil {
		return err
	}
	var opts []server.Option
	own := ownEndpoint()
	if own != nil {
		api, err := own.listen(cfg.HTTPAddr)
		if err != nil {
			return err
		}
		peers, err := own.listen(cfg.RaftAddr)
		if err != nil {
			return errors.Join(err, api.Close())
		}
		opts = append(opts, server.WithListeners(api, peers))
	}
	opts = append(opts, server.WithNode(func(c *raftnode.Config) {
		c.Clock = clock
		c.SnapshotBytes, c.TrailingBytes = snapshotBytes, trailingBytes
		c.OpenDisk = func() (disk.Disk, error) {
			d, err := disk.Open(cfg.DataDir)
			if err != nil {
				return nil, err
			}
			return &faultyDisk{d, fault}, nil
		}
		c.OnApply = applied.write
		if own != nil {
			c.Dial = func(ctx context.Context, addr string) (net.Conn, error) { return own.dial(ctx, "tcp", addr) }
		}
	}))
	s, err := server.New(cfg, opts...)
	if err != nil {
		return err
	}
	return s.Run(ctx)
}

// appliedFile records what a process applied. Each entry is a single write, so only the last line of a
// killed process can be incomplete.
type appliedFile struct{ file *os.File }

func newAppliedFile(dir string) (*appliedFile, error) {
	for n := 1; ; n++ {
		f, err := os.OpenFile(filepath.Join(dir, fmt.Sprintf("applied.%d.jsonl", n)), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
		if !os.IsExist(err) {
			return &appliedFile{f}, err
		}
	}
}

// write can be called by several goroutines.
func (a *appliedFile) write(group uint32, l *raft.Log) {
	b, err := json.Marshal(check.Entry{Group: group, Index: l.Index, Term: l.Term, Data: l.Data})
	if err == nil {
		_, err = a.file.Write(append(b, '\n'))
	}
	if err != nil {
		panic(fmt.Sprintf("record an applied entry: %v", err)) // a gap would look like a lost charge
	}
}

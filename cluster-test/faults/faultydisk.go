package main

import (
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/raftnode/disk"
)

// diskFault is what happens to writes. Each write reads it from a file in the control directory.
type diskFault byte

const (
	diskHealthy diskFault = iota
	diskFails             // an error, and nothing is written
	diskLies              // an error, but the data is written
	diskFull              // ENOSPC, and nothing is written
	diskSlow              // each write takes slowWrite longer
	diskStuck             // writes hang until the fault ends
)

// slowWrite is much longer than a normal write, but much shorter than an election.
const slowWrite = 60 * time.Millisecond

var errDisk = errors.New("input/output error of a disk under test")

// faultyDisk is a node's disk with faults.
type faultyDisk struct {
	disk.Disk
	fault *os.File
}

func (d *faultyDisk) now() diskFault {
	var b [1]byte
	if _, err := d.fault.ReadAt(b[:], 0); err != nil {
		panic(err)
	}
	return diskFault(b[0])
}

// write runs f with the current fault.
func (d *faultyDisk) write(f func() error) error {
	switch d.now() {
	case diskFails:
		return errDisk
	case diskLies:
		return errors.Join(errDisk, f())
	case diskFull:
		return fmt.Errorf("write: %w", syscall.ENOSPC)
	case diskSlow:
		time.Sleep(slowWrite)
	case diskStuck:
		for d.now() == diskStuck {
			time.Sleep(20 * time.Millisecond)
		}
	}
	return f()
}

// WriteIdentity implements disk.Disk.
func (d *faultyDisk) WriteIdentity(b []byte) error {
	return d.write(func() error { return d.Disk.WriteIdentity(b) })
}

// OpenLog implements disk.Disk.
func (d *faultyDisk) OpenLog(group uint32, create bool) (disk.Log, error) {
	b, err := d.Disk.OpenLog(group, create)
	if err != nil {
		return nil, err
	}
	return &faultyLog{b, d}, nil
}

// OpenSnapshots implements disk.Disk.
func (d *faultyDisk) OpenSnapshots(group uint32, log hclog.Logger) (disk.Snapshots, error) {
	s, err := d.Disk.OpenSnapshots(group, log)
	if err != nil {
		return nil, err
	}
	return &faultySnapshots{s, d}, nil
}

type faultyLog struct {
	disk.Log
	disk *faultyDisk
}

func (l *faultyLog) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }
func (l *faultyLog) StoreLogs(e []*raft.Log) error {
	return l.disk.write(func() error { return l.Log.StoreLogs(e) })
}
func (l *faultyLog) DeleteRange(first, last uint64) error {
	return l.disk.write(func() error { return l.Log.DeleteRange(first, last) })
}
func (l *faultyLog) Set(key, val []byte) error {
	return l.disk.write(func() error { return l.Log.Set(key, val) })
}
func (l *faultyLog) SetUint64(key []byte, val uint64) error {
	return l.disk.write(func() error { return l.Log.SetUint64(key, val) })
}

type faultySnapshots struct {
	disk.Snapshots
	disk *faultyDisk
}

func (s *faultySnapshots) Create(
	v raft.SnapshotVersion, index, term uint64, c raft.Configuration, ci uint64, t raft.Transport,
) (raft.SnapshotSink, error) {
	sink, err := s.Snapshots.Create(v, index, term, c, ci, t)
	if err != nil {
		return nil, err
	}
	return &faultySink{sink, s.disk}, nil
}

type faultySink struct {
	raft.SnapshotSink
	disk *faultyDisk
}

func (s *faultySink) Write(b []byte) (n int, err error) {
	err = s.disk.write(func() error { n, err = s.SnapshotSink.Write(b); return err })
	return n, err
}

func (s *faultySink) Close() error { return s.disk.write(s.SnapshotSink.Close) }

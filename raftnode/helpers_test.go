package raftnode

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/group"
	"github.com/rlstore/rlstore/raftnode/mesh"
	"github.com/rlstore/rlstore/raftnode/replica"
)

// keyOf returns a key that shard owns.
func keyOf(n *Node, shard uint32) string {
	for i := 0; ; i++ {
		if k := fmt.Sprintf("key-%d", i); n.CatalogView().Route(api.Slot(k)) == shard {
			return k
		}
	}
}

// testSet is too slow to refill during a test.
var testSet = policy.NewSet(wire.LimitSet{
	Policy: "p", Revision: 1, Limits: []wire.Limit{{Name: "l", Rate: 1, PerNS: int64(8760 * time.Hour), Burst: 10}},
})

func testPolicy(name string) api.Policy {
	return api.Policy{
		Name: name, Mode: "strict", OnUnavailable: "closed", Enforcement: "enforce",
		Limits: []api.Limit{{Name: "l", Algorithm: "token_bucket", Rate: 1, Per: api.Duration(time.Hour), Burst: 10}},
	}
}

// proposal is a batch that nobody withdraws.
type proposal struct {
	batch wire.Batch
	done  chan error
}

func (p *proposal) Batch() *wire.Batch       { return &p.batch }
func (p *proposal) Sets() []*policy.Set      { return []*policy.Set{testSet} }
func (p *proposal) SlotMapVersion() uint64   { return 1 }
func (p *proposal) Claim() bool              { return true }
func (p *proposal) Done(_ []byte, err error) { p.done <- err }

// submit proposes operations on testSet to the shard of the first key.
func submit(n *Node, ops ...wire.Op) <-chan error {
	p := &proposal{done: make(chan error, 1)}
	for _, op := range ops {
		op.PolicyIndex = p.batch.AddPolicy("p")
		p.batch.Add(op)
	}
	n.groups.Submit(n.CatalogView().Route(api.Slot(ops[0].Key)), p)
	return p.done
}

// finalError retries f until it succeeds or fails for good. The pause after a failed transfer counts as
// temporary, because transfers can fail on a busy machine.
func finalError(t *testing.T, f func() error) (err error) {
	t.Helper()
	testutil.EventuallyOK(t, "a final answer", func() error {
		err = f()
		if err != nil && (api.AsProblem(err).Retryable || strings.Contains(err.Error(), replica.ErrCantLead.Error())) {
			return err
		}
		return nil
	})
	return err
}

func mustSucceed(t *testing.T, f func() error) {
	t.Helper()
	testutil.Must(t, finalError(t, f))
}

// wantRefused fails the test unless f ends with a problem that has this code and says this.
func wantRefused(t *testing.T, code api.Code, says string, f func() error) {
	t.Helper()
	if err := finalError(t, f); err == nil || api.AsProblem(err).Code != code || !strings.Contains(err.Error(), says) {
		t.Errorf("got %v, want %s and %q", err, code, says)
	}
}

// hasTimeouts reports whether both election timeouts are d.
func hasTimeouts(g *group.Group, d time.Duration) bool {
	heartbeat, election := g.Replica.Timeouts()
	return heartbeat == d && election == d
}

// writeNodeFile prepares the data directory of a node that has not run yet.
func writeNodeFile(t *testing.T, dir string, state disk.NodeState) {
	t.Helper()
	d, err := disk.Open(dir)
	testutil.Must(t, err)
	testutil.Must(t, errors.Join(state.Save(d), d.Close()))
}

// hookedDisk is a real disk with hooks, all optional. If one returns an error, the operation fails.
type hookedDisk struct {
	disk.Disk
	beforeOpen  func(group uint32) error
	beforeStore func() error    // before shard 1 writes entries
	free        func() uint64   // of 10 GiB
	snapshots   *disk.Snapshots // receives those of shard 1
}

// use is an option that gives a node this disk.
func (d hookedDisk) use(c *Config) {
	c.OpenDisk = func() (_ disk.Disk, err error) {
		d.Disk, err = disk.Open(c.DataDir)
		return d, err
	}
}

func (d hookedDisk) Space() (free, total uint64, err error) {
	if d.free == nil {
		return d.Disk.Space()
	}
	return d.free(), 10 << 30, nil
}

func (d hookedDisk) OpenLog(group uint32, create bool) (disk.Log, error) {
	if d.beforeOpen != nil {
		if err := d.beforeOpen(group); err != nil {
			return nil, err
		}
	}
	log, err := d.Disk.OpenLog(group, create)
	if group == 1 && d.beforeStore != nil {
		log = hookedLog{log, d.beforeStore}
	}
	return log, err
}

func (d hookedDisk) OpenSnapshots(group uint32, log hclog.Logger) (disk.Snapshots, error) {
	s, err := d.Disk.OpenSnapshots(group, log)
	if group == 1 && d.snapshots != nil {
		*d.snapshots = s
	}
	return s, err
}

type hookedLog struct {
	disk.Log
	beforeStore func() error
}

func (l hookedLog) StoreLogs(logs []*raft.Log) error {
	if err := l.beforeStore(); err != nil {
		return err
	}
	return l.Log.StoreLogs(logs)
}

// The first byte of a write to another node says what it is.
const (
	transferRequest = 3   // the Raft library's TimeoutNow
	callsHandshake  = 'C' // see package mesh
)

// intercept runs hook before a node sends a message of this kind. If hook returns an error, the write fails.
func intercept(kind byte, hook func() error) option {
	return func(c *Config) {
		c.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			conn, err := mesh.DialTCP(ctx, addr)
			return hookedConn{conn, kind, hook}, err
		}
	}
}

type hookedConn struct {
	net.Conn
	kind byte
	hook func() error
}

func (c hookedConn) Write(b []byte) (int, error) {
	if b[0] == c.kind {
		if err := c.hook(); err != nil {
			return 0, err
		}
	}
	return c.Conn.Write(b)
}

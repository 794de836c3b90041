package replica

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"golang.org/x/sync/semaphore"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/raftnode/clustertime"
	"github.com/rlstore/rlstore/raftnode/member"
)

func TestAFailedTransferIsNotRepeatedTooSoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := leaderWithStuckTransfers(t)
		const timedOut = "leadership transfer timeout"
		testutil.Equal(t, "the first attempt", fmt.Sprint(r.TransferTo(t.Context(), "b")), timedOut)
		time.Sleep(retryTransferAfter - time.Second)
		if err := r.TransferTo(t.Context(), "b"); !errors.Is(err, ErrCantLead) {
			t.Errorf("too soon: got %v, want %v", err, ErrCantLead)
		}
		time.Sleep(time.Second)
		testutil.Equal(t, "a later attempt", fmt.Sprint(r.TransferTo(t.Context(), "b")), timedOut)
	})
}

func TestOnlyOneTransferRunsAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := leaderWithStuckTransfers(t)
		go r.TransferTo(t.Context(), "b")
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if err := r.TransferTo(ctx, "b"); !errors.Is(err, ErrBusy) {
			t.Errorf("got %v, want %v", err, ErrBusy)
		}
	})
}

func TestANewLeaderWithAStuckTransferEndsTheProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := leaderWithStuckTransfers(t)
		r.log = emptyLog(t)
		var fatal error
		r.cfg.OnFatal = func(err error) { fatal = err }
		r.cfg.ElectionTimeout = time.Millisecond // so that the replica gives up before the library does
		r.raft.LeadershipTransferToServer("b", "b")
		synctest.Wait()
		r.lead(t.Context())
		if fatal == nil || !strings.Contains(fatal.Error(), "an earlier transfer is stuck") {
			t.Errorf("OnFatal got %v, want an error about the transfer", fatal)
		}
	})
}

func TestASlowNewLeaderSurvivesATransferThatFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := leaderWithStuckTransfers(t)
		hooks := &slowStart{r: r}
		r.log, r.hooks = emptyLog(t), hooks
		r.cfg.OnFatal = func(err error) { t.Error(err) }
		r.cfg.Machine.Last = func() (timestamp, index uint64) { return 0, 0 }
		r.cfg.Format = func() uint8 { return 1 }
		r.cfg.ClusterTime = clustertime.NewTimekeeper(clustertime.NewSteadyClock(clustertime.WallClock))
		r.lead(t.Context())
		testutil.Equal(t, "it serves", hooks.serves, true)
	})
}

func TestANewLeaderServesOnlyAfterItHasAppliedItsLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		machine := &slowMachine{}
		r := leaderWithMachine(t, machine)
		r.log = emptyLog(t)
		r.cfg.Machine.Last = func() (timestamp, index uint64) { return 0, 0 }
		r.cfg.Format = func() uint8 { return 1 }
		r.cfg.ClusterTime = clustertime.NewTimekeeper(clustertime.NewSteadyClock(clustertime.WallClock))
		applied := 0
		r.hooks = onServe{serve: func() { applied = len(machine.Logs()) }}
		r.raft.Apply([]byte("an earlier take"), 0)
		r.lead(t.Context())
		testutil.Equal(t, "the entries that it had applied when it began to serve", applied, 1)
	})
}

type slowMachine struct{ raft.MockFSM }

func (m *slowMachine) Apply(l *raft.Log) any {
	time.Sleep(time.Second)
	return m.MockFSM.Apply(l)
}

// onServe has the hooks of a group that has its first entry already.
type onServe struct {
	LeaderHooks
	serve func()
}

func (onServe) FirstEntry(uint64) ([]byte, error) { return nil, nil }
func (h onServe) Serve(context.Context)           { h.serve() }

// slowStart needs long to prepare, and then meets a transfer.
type slowStart struct {
	LeaderHooks
	r               *Replica
	started, serves bool
}

func (h *slowStart) FirstEntry(uint64) ([]byte, error) {
	if !h.started {
		h.started = true
		time.Sleep(2 * stuckTransferTimeouts * h.r.cfg.ElectionTimeout)
		h.r.raft.LeadershipTransferToServer("b", "b")
		synctest.Wait()
	}
	return []byte("first"), nil
}

func (h *slowStart) Serve(context.Context) { h.serves = true }

// leaderWithStuckTransfers returns the leader of a group in memory. Its follower b ignores transfers.
func leaderWithStuckTransfers(t *testing.T) *Replica { return leaderWithMachine(t, &raft.MockFSM{}) }

// leaderWithMachine is like leaderWithStuckTransfers, with a state machine for the leader.
func leaderWithMachine(t *testing.T, machine raft.FSM) *Replica {
	_, a := raft.NewInmemTransport("a")
	_, b := raft.NewInmemTransport("b")
	a.Connect("b", b)
	b.Connect("a", a)
	start := func(id raft.ServerID, machine raft.FSM, transport raft.Transport, heartbeat time.Duration) *raft.Raft {
		c := raft.DefaultConfig()
		c.LocalID, c.Logger = id, hclog.NewNullLogger()
		c.HeartbeatTimeout, c.ElectionTimeout = heartbeat, heartbeat
		store := raft.NewInmemStore()
		node, err := raft.NewRaft(c, machine, store, store, raft.NewInmemSnapshotStore(), transport)
		testutil.Must(t, err)
		members := raft.Configuration{Servers: []raft.Server{{ID: "a", Address: "a"}, {ID: "b", Address: "b"}}}
		testutil.Must(t, node.BootstrapCluster(members).Error())
		t.Cleanup(func() {
			node.Shutdown().Error()
			time.Sleep(time.Minute) // until the library's timers have fired
		})
		return node
	}
	leader := start("a", machine, ignoredTransfers{a}, time.Second)
	start("b", &raft.MockFSM{}, b, time.Hour)
	<-leader.LeaderCh()
	testutil.Must(t, leader.Barrier(0).Error())
	r := &Replica{
		cfg:  Config{Addresses: idsAsAddresses{}, Logger: slog.New(slog.DiscardHandler), ElectionTimeout: time.Second},
		raft: leader, hooks: nothingToPause{}, transport: &transport{}, log: emptyLog(t),
		transferring: semaphore.NewWeighted(1), failedTransfers: map[member.ID]time.Time{},
	}
	r.transport.followers.update(r.Term(), "b", func(p *progress) { p.stored = math.MaxUint64 })
	return r
}

type ignoredTransfers struct{ raft.Transport }

func (ignoredTransfers) TimeoutNow(raft.ServerID, raft.ServerAddress, *raft.TimeoutNowRequest,
	*raft.TimeoutNowResponse) error {
	return nil
}

type idsAsAddresses struct{}

func (idsAsAddresses) ServerAddr(id raft.ServerID) (raft.ServerAddress, error) {
	return raft.ServerAddress(id), nil
}

type nothingToPause struct{ LeaderHooks }

func (nothingToPause) Pause(context.Context) (func(), error) { return func() {}, nil }

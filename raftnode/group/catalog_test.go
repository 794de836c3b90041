package group

import (
	"context"
	"fmt"
	"log/slog"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/peers"
)

// testCatalog returns a catalog of node n1 that has applied nothing. Calls to other nodes fail with dialErr.
func testCatalog(t *testing.T, dialErr error) *Catalog {
	port := unconnectedPort(t, dialErr)
	g := &Group{
		cfg: &Config{CatalogMachine: catalogfsm.New(), Port: port}, self: "n1", logger: slog.New(slog.DiscardHandler),
		peers: peers.New(peers.Config{Self: member.Member{ID: "n1"}, Members: []member.Member{{ID: "n2"}}, Port: port}),
	}
	return &Catalog{Group: g}
}

func TestAChangeWaitsForEveryNodeThatMayTrustItsCopy(t *testing.T) {
	for name, tt := range map[string]struct {
		dialErr error
		index   uint64
		want    time.Duration
	}{
		"a peer whose calls fail":        {syscall.ECONNRESET, 0, peerApplyTimeout},
		"a peer whose process has ended": {syscall.ECONNREFUSED, 0, 0},
		"the node's own copy":            {syscall.ECONNREFUSED, 1, peerApplyTimeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			c, start := testCatalog(t, tt.dialErr), time.Now()
			c.peers.MarkDown("n1") // a node never hears from itself, so it looks unresponsive after 3 s
			c.awaitApplied(t.Context(), c.peers.Members(), tt.index)
			testutil.Equal(t, name, time.Since(start), tt.want)
		})
	}
}

// A new leader may not have applied its predecessor's policies yet.
func TestOnlyALeaderThatServesMakesTheCatalogCurrent(t *testing.T) {
	for leader, want := range map[*peers.ReplicaStatus]bool{
		{Serving: true, LastCommand: 7}:           true,
		{Serving: false, LastCommand: 7}:          false,
		{Serving: true, LastCommand: 8}:           false,
		{Serving: true, LastCommand: 7, Group: 1}: false,
	} {
		status := &peers.Status{Replicas: []peers.ReplicaStatus{*leader}}
		testutil.Equal(t, fmt.Sprintf("%+v", leader), provesCurrent(status, 7), want)
	}
}

func TestPauseWaitsForChangesInProgressAndHoldsBackNewOnes(t *testing.T) {
	t.Parallel()
	c, _ := startAlone(t)
	briefly := func() context.Context {
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		t.Cleanup(cancel)
		return ctx
	}
	testutil.Must(t, c.changes.Acquire(t.Context(), 1)) // a change in progress
	if resume, err := c.Pause(briefly()); err == nil || resume != nil {
		t.Errorf("got error %v and resume != nil is %v; want an error and no resume", err, resume != nil)
	}
	c.changes.Release(1)
	resume, err := c.Pause(t.Context())
	testutil.Must(t, err)

	enableAuth := catalogfsm.Command{SetAuth: &catalogfsm.SetAuth{Enabled: true}}
	_, err = c.Change(briefly(), enableAuth)
	wantCode(t, "a change during the pause", err, api.NoLeader)
	resume()
	_, err = c.Change(t.Context(), enableAuth)
	testutil.Must(t, err)
}

//go:build check && release

package compat

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/cluster-test/send"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

func init() { buildsOlderReleases = true }

// eachOldFormat has the first version with each format that is no longer served.
var eachOldFormat = slices.DeleteFunc(slices.Clone(eachFormat), func(v *version) bool { return formats.Served.In(v.format) })

// lastUnserved has the newest release whose nodes can't connect to this version.
var lastUnserved = releasesFrom("0.16.0")[:1]

// firstServed is the release after it, which connects to both.
var firstServed = releasesFrom("0.17.0")[0]

// The first new node raises the format while the others are serving.
func TestAClusterThatWasNeverFinalizedUpgradesUnderLoadWithExactCounts(t *testing.T) {
	forEach(t, lastUnserved, func(t *testing.T, old *version) {
		last := firstServed
		last.extract(t)
		program := last.program(t)
		current.binary(t)
		nodes := startCluster(t, old, 3)
		for _, n := range nodes {
			restartAs(t, n, last)
		}
		c := newClient(t, nodes.URLs())
		l := startLoad(t, program, c, nodes)
		l.await(t)
		for _, v := range []*version{current, last} {
			for _, n := range nodes {
				restartAs(t, n, v)
				wantServedFormat(t, newClient(t, []string{n.URL()}))
				l.await(t)
			}
		}
		confirmed := l.finish(t)
		nodes.Kill()
		testutil.Must(t, nodes.Start(t.Context()))
		testutil.Equal(t, "the charges after all nodes have replayed their logs", charges(t, c, "load"), confirmed)
	})
}

func TestRollingStraightFromAnOldFormatLosesNothingAndSaysWhatToDo(t *testing.T) {
	forEach(t, eachOldFormat, func(t *testing.T, old *version) {
		current.binary(t)
		nodes := startCluster(t, old, 3, "--shards=1")
		first, second, last := nodes[0], nodes[1], nodes[2]
		mustCall(t, first, "PUT /v1/policies/load", layout2Policies["load"])
		l := startJSONLoad(t, nodes)
		l.await(t)
		strandFirst := func() {
			testutil.Must(t, stop(t, first.Proc))
			first.Bin = current.binary(t)
			testutil.Must(t, first.Start())
			testutil.Eventually(t, "the probe says what to do", func() bool {
				return strings.Contains(fmt.Sprint(first.Ready(t.Context())), "first upgrade all nodes to "+firstServed.name)
			})
			err := send.HTTP{Client: process.HTTPClient, Addr: first.HTTP, Timeout: time.Minute}.
				Call(t.Context(), "GET", "/v1/policies", nil, new(api.PolicyList))
			testutil.Contains(t, "the error of a request", fmt.Sprint(err), "first upgrade all nodes to "+firstServed.name)
			l.await(t)
		}

		strandFirst()
		restartAs(t, first, old) // as it advises
		l.await(t)
		strandFirst()

		// The old and the new node would be a majority, but the old one would halt at the new format.
		testutil.Must(t, stop(t, second.Proc))
		testutil.Eventually(t, "the log says what to do", func() bool {
			return strings.Contains(first.Log.Since(0), "Upgrade and start the other nodes now")
		})
		testutil.Equal(t, "the new node is ready", first.Ready(t.Context()) == nil, false)

		restartAs(t, second, current)
		l.await(t)
		advice := fmt.Sprintf("for format %d. Upgrade it", formats.Served)
		testutil.Eventually(t, "the status says what to do about the old node", func() bool {
			status, _ := run("", second.Bin, "status", "--endpoints="+second.URL()) // it fails, because a node is down
			return strings.Contains(strings.Join(strings.Fields(status), " "), advice)
		})
		testutil.Equal(t, "the old node is running", last.Proc.Running(), true)
		restartAs(t, last, current)
		first.Proc.Kill()
		l.await(t)

		confirmed := l.finish()
		c := newClient(t, nodes[1:].URLs())
		wantServedFormat(t, c)
		state, err := c.Peek(t.Context(), "load", "k")
		testutil.Must(t, err)
		testutil.Equal(t, "the charges", loadBurst-state.Remaining, confirmed)
	})
}

// A node in between connects to both sides, so it could replicate the new format to nodes that would halt at it.
func TestAMinorityDoesNotRaiseTheFormatThroughALeaderOfAReleaseInBetween(t *testing.T) {
	forEach(t, lastUnserved, func(t *testing.T, old *version) {
		current.binary(t)
		firstServed.extract(t)
		firstServed.binary(t)
		nodes := startCluster(t, old, 5, "--shards=1")
		bridge, upgraded := nodes[3], nodes[4]
		mustCall(t, bridge, "PUT /v1/policies/load", layout2Policies["load"])
		restartAs(t, bridge, firstServed)
		testutil.Must(t, stop(t, upgraded.Proc))
		upgraded.Bin = current.binary(t)
		testutil.Must(t, upgraded.Start())

		// The link to the upgraded node is broken for all others, so the bridge becomes the catalog's leader.
		testutil.Eventually(t, "the upgraded node waits", func() bool {
			return strings.Contains(upgraded.Log.Since(0), "waiting for a majority to raise")
		})
		mustCall(t, bridge, "PUT /v1/policies/other", layout2Policies["load"])
		for _, n := range nodes {
			testutil.Equal(t, "the node is running", n.Proc.Running(), true)
		}

		restartAs(t, bridge, old)
		testutil.Equal(t, "the upgraded node is ready", upgraded.Ready(t.Context()) == nil, false)
	})
}

// jsonLoad sends takes that nodes of every version understand. It repeats each until one of the nodes confirms it.
type jsonLoad struct {
	confirmed atomic.Int64
	finish    func() (confirmed int64)
}

func startJSONLoad(t *testing.T, nodes process.Cluster) *jsonLoad {
	l := new(jsonLoad)
	running, stop := context.WithCancel(t.Context())
	var caller sync.WaitGroup
	caller.Go(func() {
		pace := time.Tick(10 * time.Millisecond)
		for next := 0; t.Context().Err() == nil; <-pace {
			node := send.HTTP{Client: process.HTTPClient, Addr: nodes[next%len(nodes)].HTTP, Timeout: 2 * time.Second}
			take := api.TakeRequest{Policy: "load", Key: "k", RequestID: fmt.Sprint("load-", l.confirmed.Load())}
			var d api.Decision
			if err := node.Call(t.Context(), "POST", "/v1/take", take, &d); err != nil || !d.Allowed {
				next++
				continue
			}
			l.confirmed.Add(1)
			if running.Err() != nil {
				return
			}
		}
	})
	t.Cleanup(caller.Wait)
	l.finish = func() int64 {
		stop()
		caller.Wait()
		return l.confirmed.Load()
	}
	return l
}

func (l *jsonLoad) await(t *testing.T) {
	t.Helper()
	before := l.confirmed.Load()
	testutil.Eventually(t, "takes are confirmed", func() bool { return l.confirmed.Load() >= before+20 })
}

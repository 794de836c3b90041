//go:build check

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
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/cluster-test/send"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// eachFormat has the first version with each format, and eachOldFormat those whose format is no longer served.
var (
	eachFormat    = slices.CompactFunc(slices.Clone(dataVersions), func(a, b *version) bool { return a.format == b.format })
	eachOldFormat = slices.DeleteFunc(slices.Clone(eachFormat), func(v *version) bool { return formats.Served.In(v.format) })
)

func TestAClusterOfEachFormatOpensWholeWithOneMemberDead(t *testing.T) {
	forEach(t, eachFormat, func(t *testing.T, old *version) {
		for _, ending := range []string{"stopped", "killed"} {
			t.Run(ending, func(t *testing.T) {
				current.binary(t)
				nodes := startCluster(t, old, 3, "--shards=2", "--root-token-file="+rootTokenFile(t))
				dead := nodes[2]
				f := fill(t, nodes[0])
				dead.Proc.Kill() // so it misses the bills
				awaitLeaders(t, nodes[0], dead)
				books := fillBooks(t, old, nodes[0])
				readAll := func(n *process.Node) []string {
					return slices.Concat(readData(t, n), readSettings(t, n), books.read(t, n))
				}
				had := readAll(nodes[0])

				for _, n := range nodes[:2] {
					if ending == "stopped" {
						testutil.Must(t, stop(t, n.Proc))
					}
					n.Proc.Kill()
					n.Bin = current.binary(t)
				}
				testutil.Must(t, nodes[:2].Start(t.Context()))
				wantServedFormat(t, newClient(t, nodes[:2].URLs(), client.WithToken(rootToken)))
				wantAll(t, old, had, readAll(nodes[1]))

				// With n1 down, the node that has missed the bills and the new format must catch up to form a majority.
				nodes.Kill()
				dead.Bin = current.binary(t)
				testutil.Must(t, nodes[1:].Start(t.Context()))
				wantAll(t, old, had, readAll(dead))
				f.checkTokens(t, dead)
				f.checkHolds(t, dead)
				books.checkGoOn(t, dead)
			})
		}
	})
}

// awaitLeaders waits until n serves every shard without a node that has died.
func awaitLeaders(t *testing.T, n, dead *process.Node) {
	t.Helper()
	testutil.Eventually(t, "other nodes lead", func() bool {
		isLeaderless := func(s api.ShardStatus) bool { return s.Leader == nil || *s.Leader == dead.ID }
		return !slices.ContainsFunc(getAs[api.Cluster](t, n, "GET /v1/cluster", "").Shards, isLeaderless)
	})
	testutil.Must(t, n.WaitReady(t.Context()))
}

// books are the bills and credits in a cluster, as far as its release has them.
type books struct{ reservation, receipt any }

func fillBooks(t *testing.T, v *version, n *process.Node) (b books) {
	if v.atLeast("0.3.0") {
		b.reservation = fillBills(t, n)
	}
	if v.atLeast("0.4.0") {
		b.receipt = fillCredits(t, n)
	}
	return b
}

func (b books) read(t *testing.T, n *process.Node) (facts []string) {
	if b.reservation != nil {
		facts = append(facts, strings.Join(readBills(t, n), "\n")) // as one fact, so that an extra row is noticed
	}
	if b.receipt != nil {
		facts = append(facts, readCredits(t, n)...)
	}
	return facts
}

func (b books) checkGoOn(t *testing.T, n *process.Node) {
	if b.reservation != nil {
		checkBillsGoOn(t, n, b.reservation)
	}
	if b.receipt != nil {
		checkCreditsGoOn(t, n, b.receipt)
	}
}

func wantServedFormat(t *testing.T, c *client.Client) {
	t.Helper()
	status, err := c.Cluster(t.Context())
	testutil.Must(t, err)
	testutil.Equal(t, "the format", status.Format.Active, formats.Served.Since())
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
				return strings.Contains(fmt.Sprint(first.Ready(t.Context())), "first upgrade all nodes to 0.15.0")
			})
			err := send.HTTP{Client: process.HTTPClient, Addr: first.HTTP, Timeout: time.Minute}.
				Call(t.Context(), "GET", "/v1/policies", nil, new(api.PolicyList))
			testutil.Contains(t, "the error of a request", fmt.Sprint(err), "first upgrade all nodes to 0.15.0")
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
		testutil.Eventually(t, "the status says what to do about the old node", func() bool {
			status, _ := run("", second.Bin, "status", "--endpoints="+second.URL()) // it fails, because a node is down
			return strings.Contains(strings.Join(strings.Fields(status), " "), "for format 9. Upgrade it")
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

// The last release connects to both sides, so it could replicate the new format to nodes that would halt at it.
func TestAMinorityDoesNotRaiseTheFormatThroughALeaderOfTheLastRelease(t *testing.T) {
	forEach(t, releasesFrom("0.10.0")[:1], func(t *testing.T, old *version) {
		current.binary(t)
		lastRelease[0].extract(t)
		lastRelease[0].binary(t)
		nodes := startCluster(t, old, 5, "--shards=1")
		bridge, upgraded := nodes[3], nodes[4]
		mustCall(t, bridge, "PUT /v1/policies/load", layout2Policies["load"])
		restartAs(t, bridge, lastRelease[0])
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

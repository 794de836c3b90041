package client_test

import (
	"cmp"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func (w *wired) putPolicy(name, text string) {
	doc, _ := policydoc.Parse([]byte(text), name)
	w.change(catalogfsm.Command{PutPolicy: &catalogfsm.PutPolicy{Policy: doc}})
}

func TestAClientFollowsANameToAnotherNode(t *testing.T) {
	for name, isRemoved := range map[string]bool{"a follower": false, "a removed node": true} {
		t.Run(name, func(t *testing.T) {
			withBothNodes(t, func(t *testing.T, w *wired) {
				w.nodes[2].isRemoved.Store(isRemoved)
				w.impostor.Store(w.nodes[2])
				c := w.clientOf(wiredURLs[:1])
				takeWithin(10*time.Second, c.Client, "k")
				testutil.Between(t, "connections while the name is wrong", c.opened.Load(), 1, 25)
				w.impostor.Store(nil)
				for range 8 {
					takeWithin(time.Second, c.Client, "k")
					time.Sleep(500 * time.Millisecond)
				}
				wantAllowed(t, c.Client, "k")
			})
		})
	}
}

func TestAStreamInUseOutlastsIdleTimersAndBriefRejections(t *testing.T) {
	withWired(t, true, func(t *testing.T, w *wired) {
		c := w.client()
		wantAllowed(t, c.Client, "k")
		for range 30 {
			w.nodes[0].isRemoved.Store(true) // it says "draining"
			time.AfterFunc(300*time.Millisecond, func() { w.nodes[0].isRemoved.Store(false) })
			wantAllowed(t, c.Client, "k")
			time.Sleep(10 * time.Second)
		}
		w.eachConn(func(conn *wiredConn) {
			if conn.node == w.nodes[0] && conn.isStream.Load() && conn.isClosed.Load() {
				t.Error("the leader's stream was closed")
			}
		})
	})
}

func TestWaitingTakesPassAsSoonAsNewOnesDo(t *testing.T) {
	for _, mode := range []string{"strict", "leased", ""} {
		t.Run(cmp.Or(mode, "never connected"), func(t *testing.T) {
			withWired(t, true, func(t *testing.T, w *wired) {
				c := w.client(client.WithUnavailable(client.Open))
				if mode != "" {
					w.putPolicy("p", "{limits: [{rate: 50, per: 1s}], on_unavailable: open, mode: "+mode+"}")
					for range 10 {
						mustTake(t, c.Client, "p", "k")
					}
				}
				for _, n := range w.nodes {
					n.server.Close()
				}
				var takes sync.WaitGroup
				var mu sync.Mutex
				var first time.Time
				for range 150 {
					takes.Go(func() {
						began := time.Now()
						if mustTake(t, c.Client, "p", "k").Source != api.SourceOpen {
							return
						}
						mu.Lock()
						defer mu.Unlock()
						first = cmp.Or(first, time.Now())
						wait := min(time.Since(began), time.Since(first))
						testutil.Between(t, "a wait after the first take has failed open", wait, 0, 100*time.Millisecond)
					})
					time.Sleep(100 * time.Millisecond)
				}
				takes.Wait()
				testutil.Equal(t, "no take has failed open", first.IsZero(), false)
			})
		})
	}
}

func TestABusySoftKeyDoesNotWaitForAFrozenStore(t *testing.T) {
	for seed := range uint64(20) {
		withWired(t, true, func(t *testing.T, w *wired) {
			w.putPolicy("p", "{mode: soft, limits: [{algorithm: sliding_window, rate: 40, per: 1s}]}")
			w.delayBytes(func() time.Duration { return time.Millisecond })
			clock := virtualClock{start: time.Now()}
			c, random := w.client(client.WithClock(clock)), rand.New(rand.NewPCG(seed, 1))
			for _, n := range w.nodes {
				time.AfterFunc(3*time.Second, func() { n.freeze(8 * time.Second) })
			}
			var takes sync.WaitGroup
			for clock.Now() < 10*time.Second {
				takes.Go(func() {
					began := time.Now()
					mustTake(t, c.Client, "p", "k")
					testutil.Between(t, "a take's wait", time.Since(began), 0, 250*time.Millisecond)
				})
				time.Sleep(time.Duration(random.Int64N(int64(2 * time.Second / 30))))
			}
			takes.Wait()
		})
	}
}

// steadyTakes makes takes of the policy "p" at a rate for a while, and counts those that are allowed.
func steadyTakes(t *testing.T, c *wiredClient, perSecond, seconds int) int {
	var allowed atomic.Int64
	var takes sync.WaitGroup
	for range perSecond * seconds {
		takes.Go(func() {
			if d, _ := c.Take(t.Context(), "p", "k", 1); d.Allowed {
				allowed.Add(1)
			}
		})
		time.Sleep(time.Second / time.Duration(perSecond))
	}
	takes.Wait()
	return int(allowed.Load())
}

func TestOneDistantProcessKeepsToASoftSlidingWindow(t *testing.T) {
	withWired(t, true, func(t *testing.T, w *wired) {
		w.putPolicy("p", "{mode: soft, limits: [{algorithm: sliding_window, rate: 100, per: 1s}]}")
		w.delayBytes(func() time.Duration { return 20 * time.Millisecond })
		c := w.client(client.WithClock(virtualClock{start: time.Now()}))
		testutil.Between(t, "allowed in 20 seconds", steadyTakes(t, c, 3000, 20), 1700, 2050)
	})
}

func TestADenialByAnotherLimitDoesNotCostASoftWindowItsPace(t *testing.T) {
	withWired(t, true, func(t *testing.T, w *wired) {
		w.putPolicy("p", `{mode: soft, limits: [{name: minute, algorithm: sliding_window, rate: 600, per: 1m},
  {name: burst, rate: 20, per: 1s}]}`)
		w.delayBytes(func() time.Duration { return time.Millisecond })
		c := w.client(client.WithClock(virtualClock{start: time.Now()}))
		steadyTakes(t, c, 8, 70)
		steadyTakes(t, c, 200, 2) // long enough for the cluster's burst limit to be empty, too
		time.Sleep(100 * time.Millisecond)
		steadyTakes(t, c, 8, 5)
		w.leader.Store(-1)
		testutil.Equal(t, "allowed in the outage", steadyTakes(t, c, 8, 30), 240)
	})
}

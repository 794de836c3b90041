package client_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

const (
	// recoveryTime is how long a client may need after the last fault.
	recoveryTime = 5 * time.Second
	// blackHoleTime is how long it may need before that to detect a black-holed connection. After a slow reply, a
	// client behind a load balancer waits for a take's deadline (1 s), a probe (2 s) and a request for routes (2 s).
	blackHoleTime = 5 * time.Second
	// poolTime is how long a client may keep a connection pool after a fault has interrupted its upgrade to a stream.
	// It retries with its first request after a minute, and pings a distant node every 45 s.
	poolTime = 2 * time.Minute
	// restTime is how long an unused lease or soft bucket may still cause requests.
	restTime = 15 * time.Second
)

// livenessModes are the modes, and also the names of their policies.
var livenessModes = []string{"strict", "leased", "soft"}

// The seed determines the cluster, the faults and the calls, but not the goroutine schedule, so reproducing a failure
// can take several runs.
func TestClientsWorkLikeNewOnesSoonAfterRandomFaults(t *testing.T) {
	seed := testutil.Seed(t)
	for round := range testutil.SoakRounds(8, 600) {
		t.Run(fmt.Sprint(round), func(t *testing.T) {
			withWired(t, true, func(t *testing.T, w *wired) {
				d := dice{rand.New(rand.NewPCG(seed, round))}
				// A long outage can prevent a release, so these permits rely on their TTL.
				checkLiveness(t, w, d, 2*time.Second, func() {
					for range 1 + d.IntN(5) {
						time.Sleep(d.upTo(time.Second))
						w.causeFault(d)
					}
				})
			})
		})
	}
}

// These permits outlast the test, so the clients must release those that arrive too late for their callers.
func TestClientsWorkLikeNewOnesSoonAfterAShortStall(t *testing.T) {
	seed := testutil.Seed(t)
	for round := range testutil.SoakRounds(4, 200) {
		t.Run(fmt.Sprint(round), func(t *testing.T) {
			withWired(t, true, func(t *testing.T, w *wired) {
				d := dice{rand.New(rand.NewPCG(seed, round))}
				checkLiveness(t, w, d, time.Minute, func() {
					time.Sleep(d.upTo(3 * time.Second))
					w.stall(1500 * time.Millisecond)
				})
			})
		})
	}
}

// At 1,000 calls per second, a stall longer than the timeout leaves timed-out batches in flight, with a long queue
// behind them.
func TestABusyClientDecidesWithinAProbeIntervalAfterALongStall(t *testing.T) {
	const (
		timeout       = 5 * time.Second
		probeInterval = 450 * time.Millisecond // at most
	)
	d := dice{rand.New(rand.NewPCG(testutil.Seed(t), 0))}
	for name, decides := range map[string]func(*wiredClient) bool{
		"middleware": func(c *wiredClient) bool { return visit(context.Background(), c) == http.StatusOK },
		"reservations": func(c *wiredClient) bool {
			return errorOf(c.Reserve(context.Background(), "p", "k", 1)) == nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			withWired(t, true, func(t *testing.T, w *wired) {
				stall := timeout + time.Second + d.upTo(2*time.Second)
				c := stalledClient(w, "limits: [{rate: 1000000, per: 1s}]", stall, client.WithTimeout(timeout))
				deadline := time.Now().Add(stall + probeInterval)
				var calls sync.WaitGroup
				var inTime, lateFailures atomic.Int64
				for time.Since(deadline) < time.Second {
					calls.Go(func() {
						isDecided := decides(c)
						isLate := time.Now().After(deadline)
						if isDecided && !isLate {
							inTime.Add(1)
						} else if !isDecided && isLate {
							lateFailures.Add(1)
						}
					})
					time.Sleep(d.upTo(2 * time.Millisecond))
				}
				calls.Wait()
				testutil.Equal(t, "a call is decided within a probe interval", inTime.Load() > 0, true)
				testutil.Equal(t, "calls that fail later", lateFailures.Load(), 0)
			})
		})
	}
}

// checkLiveness starts new clients while causeFaults runs, and checks that all of them recover.
func checkLiveness(t *testing.T, w *wired, d dice, permitTTL time.Duration, causeFaults func()) {
	defer crashIfStuck(t).Stop()
	w.chooseCluster(d)
	faulty, endFaults := context.WithCancel(t.Context())
	var survivors []*survivor
	var running sync.WaitGroup
	for i := range 12 {
		s := newSurvivor(w, d, i, permitTTL)
		survivors = append(survivors, s)
		own := d.fork()
		running.Go(func() {
			time.Sleep(own.upTo(2 * time.Second))
			s.callAtRandom(faulty, own)
		})
	}
	causeFaults()
	endFaults()

	for _, s := range survivors {
		running.Go(func() {
			s.findBlackHoles()
			time.Sleep(recoveryTime)
			s.checkShards()
		})
	}
	running.Wait()

	time.Sleep(restTime)
	wantRestingGoroutines(t, len(survivors)*len(w.nodes))
	for _, s := range survivors {
		running.Go(s.checkConns)
	}
	running.Wait()
	for _, s := range survivors {
		s.checkClose()
	}
}

// crashIfStuck terminates the process after ten virtual minutes. A test can't end while a call or Close hangs, and
// synctest detects no deadlock while timers are running.
func crashIfStuck(t *testing.T) *time.Timer {
	return time.AfterFunc(10*time.Minute, func() {
		debug.SetTraceback("all")
		panic(fmt.Sprintf("%s with TEST_SEED=%q: a call or Close hangs; use -v to see earlier failures",
			t.Name(), os.Getenv("TEST_SEED")))
	})
}

// chooseCluster chooses the policies, and the speed of the disk and the network.
func (w *wired) chooseCluster(d dice) {
	limits := fmt.Sprintf("limits: [{algorithm: fixed_window, rate: %d, per: month}]", wiredTokens)
	for _, mode := range []string{"strict", "leased"} {
		rule := oneOf(d, "closed", "open", "local")
		w.putPolicy(mode, fmt.Sprintf("{mode: %s, on_unavailable: %s, %s}", mode, rule, limits))
	}
	w.putPolicy("soft", "{mode: soft, "+limits+"}")
	w.putPolicy("permits", "limits: [{algorithm: concurrency, max: 1}]")

	commit := oneOf(d, 100*time.Microsecond, 5*time.Millisecond, 10*time.Millisecond)
	oneWay := oneOf(d, 0, 50*time.Microsecond, time.Millisecond, 40*time.Millisecond)
	w.delayCommits(func(uint32) time.Duration { return commit })
	w.delayBytes(func() time.Duration { return oneWay })
	w.t.Logf("a commit takes %v, and a round trip %v", commit, 2*oneWay)
}

// survivor is a client that lives through the faults.
type survivor struct {
	*wiredClient
	w         *wired
	name      string
	keys      []string // one in each shard; no other client uses them
	permitTTL time.Duration
	lastID    atomic.Int64
}

func newSurvivor(w *wired, d dice, number int, permitTTL time.Duration) *survivor {
	s := &survivor{w: w, name: fmt.Sprint("client-", number), permitTTL: permitTTL}
	timeout := oneOf(d, time.Second, 5*time.Second)
	connect := oneOf(d, w.client, w.client, w.balancedClient)
	s.wiredClient = connect(client.WithTimeout(timeout), client.WithClock(virtualClock{time.Now()}))
	for _, tag := range crowdKeys {
		s.keys = append(s.keys, "{"+tag+"}"+s.name)
	}
	return s
}

func (s *survivor) newID() string { return fmt.Sprint(s.name, "-", s.lastID.Add(1)) }

func (s *survivor) countOpenConns(matches func(*wiredConn) bool) (count int) {
	s.w.eachConn(func(conn *wiredConn) {
		if conn.client == s.wiredClient && !conn.isClosed.Load() && matches(conn) {
			count++
		}
	})
	return count
}

// findBlackHoles sends takes while the client has a black-holed connection, because only traffic can reveal one. The
// takes go to all shards, since the connection may be to any node. All other clients must recover while idle.
func (s *survivor) findBlackHoles() {
	isBlackHole := func(conn *wiredConn) bool { return conn.isForgotten.Load() }
	for start := time.Now(); time.Since(start) < blackHoleTime && s.countOpenConns(isBlackHole) > 0; {
		var takes sync.WaitGroup
		for _, key := range s.keys {
			takes.Go(func() { _ = takeWithin(time.Second, s.Client, key) })
		}
		takes.Wait()
		time.Sleep(100 * time.Millisecond)
	}
	// No take may have reached a connection deep in a pool. Only TCP keepalive would end that one.
	s.w.eachConn(func(conn *wiredConn) {
		isUnused := !conn.isStream.Load() && !conn.hasLostBytes.Load()
		if conn.client == s.wiredClient && isBlackHole(conn) && isUnused {
			conn.reset()
		}
	})
}

// checkShards checks that each shard allows and denies in each mode, and that its permit is free. Nothing is retried.
func (s *survivor) checkShards() {
	var checks sync.WaitGroup
	for _, key := range s.keys {
		for _, policy := range livenessModes {
			checks.Go(func() {
				s.wantTake(true, policy, key, 1)
				s.wantTake(true, policy, key, 1, client.RequestID(s.newID())) // memory can't decide this one
				s.wantTake(false, policy, key, wiredTokens)
			})
		}
		checks.Go(func() { s.wantFreePermit(key) })
	}
	checks.Wait()
}

func (s *survivor) wantTake(allowed bool, policy, key string, cost int64, opts ...client.TakeOption) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	d, err := s.Take(ctx, policy, key, cost, opts...)
	isOutage := d.Source == api.SourceOpen || d.Source == api.SourceLocal || ctx.Err() != nil
	if err != nil || isOutage || d.Allowed != allowed {
		s.w.t.Errorf("%s take of %s: got allowed=%v from %q, %v; want allowed=%v within a second",
			policy, key, d.Allowed, d.Source, err, allowed)
	}
}

func (s *survivor) wantFreePermit(key string) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	p, err := s.Acquire(ctx, "permits", key)
	if err == nil {
		err = p.Release(ctx) // fails if the permit was denied
	}
	wantError(s.w.t, "the permit of "+key, err)
}

func (s *survivor) checkConns() {
	t := s.w.t
	for _, n := range s.w.nodes {
		isForCalls := func(conn *wiredConn) bool { return conn.node == n && !conn.isForAdmin.Load() }
		isStream := func(conn *wiredConn) bool { return conn.node == n && conn.isStream.Load() }
		if s.countOpenConns(isForCalls) > 1 && s.countOpenConns(isStream) == 0 {
			time.Sleep(poolTime)
		}
		conns := s.countOpenConns(isForCalls)
		testutil.Between(t, fmt.Sprintf("connections of %s to node %d", s.name, n.number), conns, 0, 1)
	}
}

func (s *survivor) checkClose() {
	t := s.w.t
	start := time.Now()
	testutil.Must(t, s.Close())
	testutil.Between(t, "the time to close "+s.name, time.Since(start), 0, time.Second)
	synctest.Wait()
	testutil.Equal(t, "connections of the closed "+s.name, s.open.Load(), 0)
}

var callFrame = regexp.MustCompile(`rlstore/(client|client/internal/(directory|line)|internal/pipeline/(batcher|breaker))\.`)

// wantRestingGoroutines checks that no call, batch or probe is left. Each link between a client and a node may keep
// three goroutines: one reads its stream, one closes it when idle, and one tracks its round trip.
func wantRestingGoroutines(t *testing.T, links int) {
	synctest.Wait()
	stacks := make([]byte, 4<<20)
	stacks = stacks[:runtime.Stack(stacks, true)]
	ofLinks := 0
	for stack := range strings.SplitSeq(string(stacks), "\n\n") {
		switch {
		case !strings.Contains(stack, "synctest bubble"):
		case callFrame.MatchString(stack):
			t.Errorf("an idle client still runs this goroutine:\n%s", stack)
		case strings.Contains(stack, "client/internal/transport."):
			ofLinks++
		}
	}
	testutil.Between(t, "the goroutines of links", ofLinks, 1, 3*links)
}

package client_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

const (
	tenASecond = "{name: p, limits: [{rate: 10, per: 1s, burst: 1}]}"
	aModel     = `{name: p, limits: [{name: requests, rate: 600, per: 1m, burst: 10},
	                               {name: tokens, rate: 150000, per: 1m, burst: 5000}]}`
)

// A workshop runs jobs against the key k of the policy p, in fake time.
type workshop struct {
	*testing.T
	link  *link
	store *rltest.Store
	c     *client.Client
	began time.Time
	jobs  sync.WaitGroup

	mu             sync.Mutex
	order          []int // of the jobs that have started
	starts, denied []time.Duration
	errs           []error
}

func inWorkshop(t *testing.T, policy string, test func(w *workshop)) {
	synctest.Test(t, func(t *testing.T) {
		store := rltest.New(t, policy, rltest.Running())
		w := &workshop{T: t, link: &link{next: store}, store: store, began: time.Now()}
		w.c = w.newClient()
		test(w)
		w.c.Close()
		w.jobs.Wait()
	})
}

func (w *workshop) newClient() *client.Client {
	return newClient(w, []string{"http://rltest"}, withTransport(w.link))
}

// add starts a job, and lets it find its place in the line.
func (w *workshop) add(ctx context.Context, job int, maxWait time.Duration, opts ...client.TakeOption) {
	w.jobs.Go(func() {
		d, err := w.c.TakeAndWait(ctx, "p", "k", 1, maxWait, opts...)
		w.mu.Lock()
		defer w.mu.Unlock()
		switch {
		case err != nil:
			w.errs = append(w.errs, err)
		case d.Allowed:
			w.order, w.starts = append(w.order, job), append(w.starts, time.Since(w.began))
		default:
			w.denied = append(w.denied, time.Since(w.began))
		}
	})
	synctest.Wait()
}

func (w *workshop) addAll(jobs int, maxWait time.Duration) {
	for job := range jobs {
		w.add(w.Context(), job, maxWait)
	}
}

func (w *workshop) sleep(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (w *workshop) wantAllInOrder(jobs int) {
	w.Helper()
	w.jobs.Wait()
	testutil.Equal(w, "the jobs that have started", len(w.order), jobs)
	for i := 1; i < len(w.order); i++ {
		if w.order[i] < w.order[i-1] && w.starts[i] > w.starts[i-1] { // goroutines of the same moment have no order
			w.Fatalf("job %d has started before job %d", w.order[i-1], w.order[i])
		}
	}
}

// requestsDuring counts the requests to the cluster.
func (w *workshop) requestsDuring(f func()) int64 {
	before := w.link.requests.Load()
	f()
	synctest.Wait()
	return w.link.requests.Load() - before
}

func tokensOf(n int64) client.TakeOption { return client.Costs(map[string]int64{"tokens": n}) }

func TestABacklogOfMixedSizesKeepsItsOrderThroughPauses(t *testing.T) {
	inWorkshop(t, aModel, func(w *workshop) {
		random := rand.New(rand.NewPCG(testutil.Seed(w), 0))
		var tokens int64
		for job := range 1000 {
			size := 200 + random.Int64N(1601)
			tokens += size
			w.add(w.Context(), job, 10*time.Minute, tokensOf(size))
		}
		for range 2 {
			w.sleep(time.Minute)
			requests := w.requestsDuring(func() { testutil.Must(w, w.c.Pause(w.Context(), "p", "k", time.Second)) })
			testutil.Between(w, "the requests for a pause", requests, 1, 20)
		}
		w.wantAllInOrder(1000)
		needed := time.Duration(tokens-5000) * time.Minute / 150_000
		testutil.Between(w, "the time for all", w.starts[999], needed, needed+3*time.Second)
	})
}

func TestALineHoldsTurnsForAboutASecond(t *testing.T) {
	inWorkshop(t, tenASecond, func(w *workshop) {
		w.addAll(5000, time.Hour)
		w.sleep(3 * time.Second)
		state, err := w.store.Client().Peek(w.Context(), "p", "k")
		testutil.Must(w, err)
		testutil.Between(w, "the wait for another process", state.RetryAfter, time.Second, 1300*time.Millisecond)
		testutil.Between(w, "the requests for closing", w.requestsDuring(func() { w.c.Close() }), 1, 15)
		w.jobs.Wait()
		testutil.Equal(w, "the jobs that have failed", len(w.errs), 5000-len(w.order))
		testutil.ErrorIs(w, "their error", w.errs[0], client.ErrClosed)
	})
}

func TestThePauseOfAnotherProcessStopsABacklog(t *testing.T) {
	for _, policy := range []string{tenASecond, "{name: p, limits: [{rate: 1, per: 5s, burst: 1}]}"} {
		inWorkshop(t, policy, func(w *workshop) {
			w.addAll(100, time.Hour)
			w.sleep(2500 * time.Millisecond)
			testutil.Must(w, w.store.Client().Pause(w.Context(), "p", "k", 5*time.Minute))
			w.wantAllInOrder(100)
			isInPause := func(at time.Duration) bool { return at > 4*time.Second && at < 302500*time.Millisecond }
			testutil.Equal(w, "a job has started in the pause", slices.ContainsFunc(w.starts, isInPause), false)
		})
	}
}

// rival returns another process, which shares the store.
func (w *workshop) rival() *workshop {
	return &workshop{T: w.T, link: w.link, store: w.store, c: w.newClient(), began: w.began}
}

func TestBacklogsGoOnSoonAfterAPauseIsEnded(t *testing.T) {
	inWorkshop(t, tenASecond, func(w *workshop) {
		rival, operator := w.rival(), w.store.Client()
		rival.addAll(50, time.Hour)
		w.addAll(50, time.Hour)
		testutil.Must(w, operator.Pause(w.Context(), "p", "k", 5*time.Minute))
		w.sleep(time.Minute)
		testutil.Must(w, operator.Unblock(w.Context(), "p", "k"))
		w.wantAllInOrder(50)
		rival.wantAllInOrder(50)
		testutil.Between(w, "the time for all", time.Since(w.began), 68*time.Second, 71*time.Second)
	})
}

func TestABacklogGoesOnAfterAReset(t *testing.T) {
	inWorkshop(t, "{name: p, limits: [{rate: 1, per: 1h, burst: 5}]}", func(w *workshop) {
		w.addAll(10, 24*time.Hour)
		w.sleep(10 * time.Minute)
		testutil.Must(w, w.store.Client().Reset(w.Context(), "p", "k"))
		w.jobs.Wait()
		testutil.Between(w, "the last start", w.starts[9], 10*time.Minute, 10*time.Minute+30*time.Second)
	})
}

func TestBacklogsObeyARaisedRate(t *testing.T) {
	inWorkshop(t, "{name: p, limits: [{rate: 47, per: 1s, burst: 1}]}", func(w *workshop) {
		rival := w.rival()
		rival.addAll(300, time.Hour)
		w.addAll(300, time.Hour)
		w.sleep(3 * time.Second)
		limits := []api.Limit{{Rate: 70, Per: api.Duration(time.Second), Burst: 1}}
		_, err := w.store.Client().PutPolicy(w.Context(), api.Policy{Name: "p", Limits: limits})
		testutil.Must(w, err)
		w.wantAllInOrder(300)
		rival.wantAllInOrder(300)
		starts := slices.Sorted(slices.Values(slices.Concat(w.starts, rival.starts)))
		for i, at := range starts[73:] {
			if at-starts[i] < time.Second {
				w.Fatalf("74 calls have started from %v to %v", starts[i], at)
			}
		}
	})
}

func TestJobsWhoseTurnsAreTooFarOffAreDeniedAtOnce(t *testing.T) {
	inWorkshop(t, tenASecond, func(w *workshop) {
		w.addAll(1000, 30*time.Second)
		testutil.Between(w, "the denials", len(w.denied), 697, 699)
		d, err := w.c.TakeAndWait(w.Context(), "p", "k", 1, 10*time.Second)
		testutil.Must(w, err)
		testutil.Between(w, "the time until one more may wait", d.RetryAfter, 20*time.Second, 21*time.Second)
		testutil.Equal(w, "the time so far", time.Since(w.began), 0)
		w.wantAllInOrder(301)
	})
}

func TestOverageMakesNoTurnSeemFarOff(t *testing.T) {
	const policy = `{name: p, limits: [{name: rate, rate: 10, per: 1s, burst: 1},
		{name: bill, algorithm: fixed_window, rate: 5, per: month, keep: 1, overage: true},
		{name: trial, rate: 1, per: 1h, enforcement: shadow}]}`
	inWorkshop(t, policy, func(w *workshop) {
		w.addAll(100, time.Minute)
		w.wantAllInOrder(100)
	})
}

func TestNoJobWaitsLongerThanItHasAllowed(t *testing.T) {
	inWorkshop(t, tenASecond, func(w *workshop) {
		rival := w.rival()
		rival.addAll(300, time.Hour)
		w.addAll(200, 20*time.Second)
		w.jobs.Wait()
		testutil.Between(w, "the jobs that have started", len(w.order), 70, 120)
		testutil.Between(w, "the last answer", slices.Max(slices.Concat(w.starts, w.denied)), 0, 20*time.Second)
		rival.wantAllInOrder(300)
	})
}

func TestTheTurnOfACanceledJobGoesToTheNextInLine(t *testing.T) {
	inWorkshop(t, tenASecond, func(w *workshop) {
		ctx, cancel := context.WithCancel(w.Context())
		for job := range 40 {
			w.add([]context.Context{w.Context(), ctx}[job%2], job, time.Minute)
		}
		cancel()
		w.wantAllInOrder(20)
		testutil.Equal(w, "the last start", w.starts[19].Round(time.Millisecond), 1900*time.Millisecond)
	})
}

func TestNoCanceledTurnIsLost(t *testing.T) {
	for name, gap := range map[string]time.Duration{
		"the first of many": 100 * time.Millisecond,
		"the only one":      2 * time.Second,
	} {
		inWorkshop(t, fmt.Sprintf("{name: p, limits: [{rate: 1, per: %v}]}", gap), func(w *workshop) {
			ctx, cancel := context.WithCancel(w.Context())
			w.add(w.Context(), 0, time.Hour)
			w.add(ctx, 1, time.Hour)
			for job := 2; job < 15; job++ {
				w.add(w.Context(), job, time.Hour)
			}
			cancel()
			w.wantAllInOrder(14)
			testutil.Equal(w, name+": the last start", w.starts[13].Round(time.Millisecond), 13*gap)
		})
	}
}

func TestAFastLineAsksForSeveralTurnsAtOnce(t *testing.T) {
	for _, burst := range []int{1, 500} {
		inWorkshop(t, fmt.Sprintf("{name: p, limits: [{rate: 500, per: 1s, burst: %d}]}", burst), func(w *workshop) {
			w.link.back.Store(int64(16 * time.Millisecond))
			w.addAll(2000, time.Minute)
			w.jobs.Wait()
			testutil.Between(w, "the time for all", w.starts[1999], 0, 4300*time.Millisecond)
		})
	}
}

func TestABacklogSitsOutAnOutage(t *testing.T) {
	inWorkshop(t, tenASecond, func(w *workshop) {
		w.addAll(200, time.Hour)
		w.link.outage.Store(&outage{until: time.Now().Add(24 * time.Hour)})
		w.sleep(time.Minute)
		w.link.outage.Store(nil)
		w.jobs.Wait()
		testutil.Between(w, "the jobs that have started", len(w.order), 199, 200)
		testutil.Equal(w, "one was refused", errors.Is(errors.Join(w.errs...), client.ErrUnavailable), false)
	})
}

func TestABacklogWaitsForALimitWithHeadroom(t *testing.T) {
	inWorkshop(t, "{name: p, limits: [{rate: 10, per: 1s, burst: 10, headroom: 50%}]}", func(w *workshop) {
		w.addAll(50, time.Minute)
		w.sleep(time.Second)
		d, err := w.c.TakeAndWait(w.Context(), "p", "k", 5, time.Minute, client.Priority())
		testutil.Equal(w, "an urgent call", fmt.Sprint(d.Allowed, time.Since(w.began), err), "true 1s <nil>")
		testutil.Must(w, w.c.Pause(w.Context(), "p", "k", time.Second))
		w.wantAllInOrder(50)
	})
	inWorkshop(t, "{name: p, limits: [{rate: 60, per: 1m, headroom: 20%}]}", func(w *workshop) {
		w.addAll(50, 10*time.Second) // which is too short to fill the bucket
		w.wantAllInOrder(50)
	})
}

func TestWhatACommitGivesBackServesTheNextReservation(t *testing.T) {
	inWorkshop(t, aModel, func(w *workshop) {
		var used [2]atomic.Int64
		ctx, stop := context.WithTimeout(w.Context(), time.Minute)
		defer stop()
		for process, c := range []*client.Client{w.c, w.newClient()} {
			for range 4 {
				w.jobs.Go(func() {
					for ctx.Err() == nil {
						r, err := c.Reserve(w.Context(), "p", "k", 1, tokensOf(2000), client.MaxWait(time.Minute))
						testutil.Must(w, err)
						time.Sleep(300 * time.Millisecond)
						_, err = r.CommitCosts(w.Context(), map[string]int64{"tokens": 500})
						testutil.Must(w, err)
						used[process].Add(500)
					}
				})
			}
		}
		w.sleep(time.Minute)
		testutil.Between(w, "the tokens of a minute", used[0].Load()+used[1].Load(), 145_000, 155_000)
		testutil.Between(w, "those of one process", used[0].Load(), 30_000, 120_000)
		w.jobs.Wait()
	})
}

func TestTheTTLOfAReservationBeginsWhenItGoesAhead(t *testing.T) {
	inWorkshop(t, "{name: p, limits: [{rate: 1, per: 10s}]}", func(w *workshop) {
		w.addAll(1, time.Minute)
		late, err := w.c.Reserve(w.Context(), "p", "k", 1, client.MaxWait(time.Second))
		testutil.Equal(w, "one whose time is up", fmt.Sprint(late.Allowed, time.Since(w.began), err), "false 1s <nil>")
		r, err := w.c.Reserve(w.Context(), "p", "k", 1, client.MaxWait(time.Minute), client.TTL(time.Second))
		testutil.Must(w, err)
		testutil.Between(w, "its start", time.Since(w.began), 10*time.Second, 10100*time.Millisecond)
		_, err = r.Cancel(w.Context())
		testutil.Must(w, err)
	})
}

func TestAReservationIsDeniedOnlyForItsOwnReasons(t *testing.T) {
	inWorkshop(t, "{name: p, limits: [{rate: 5, per: 24h}]}", func(w *workshop) {
		reserve := func(cost int64, maxWait time.Duration) string {
			r, err := w.c.Reserve(w.Context(), "p", "k", cost, client.MaxWait(maxWait))
			return fmt.Sprint(r.Allowed, time.Since(w.began), err)
		}
		reserve(3, time.Second)
		w.jobs.Go(func() { reserve(4, 3*time.Second) })
		synctest.Wait()
		testutil.Equal(w, "a small one behind a large one", reserve(1, time.Second), "true 1s <nil>")
		w.jobs.Wait()
		testutil.Must(w, w.c.Pause(w.Context(), "p", "k", time.Hour))
		testutil.Equal(w, "one in a long pause", reserve(1, time.Minute), "false 3s <nil>")
	})
}

// BenchmarkBacklog reports the requests to the cluster for each job, which must not grow with the backlog.
func BenchmarkBacklog(b *testing.B) {
	for _, jobs := range []int{500, 5000, 50_000} {
		b.Run(fmt.Sprint(jobs, " jobs"), func(b *testing.B) {
			link := &link{next: rltest.New(b, "{name: p, limits: [{rate: 5000, per: 1s, burst: 50}]}", rltest.Running())}
			c := newClient(b, []string{"http://rltest"}, withTransport(link))
			for b.Loop() {
				var calls sync.WaitGroup
				for range jobs {
					calls.Go(func() {
						if d, err := c.TakeAndWait(b.Context(), "p", "k", 1, time.Hour); !d.Allowed {
							b.Errorf("no turn: %v", err)
						}
					})
				}
				calls.Wait()
			}
			b.ReportMetric(float64(link.requests.Load())/float64(b.N*jobs), "requests/job")
		})
	}
}

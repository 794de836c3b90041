package webhook

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// respond is a receiver. A status of 0 never arrives.
type respond func(r *http.Request) (status int, header http.Header)

// cluster runs nodes in virtual time. Each leads one shard.
type cluster struct {
	respond
	shards   []*shard
	url      atomic.Value
	requests atomic.Int64
}

func startCluster(t *testing.T, nodes int, receiver respond) *cluster {
	c := &cluster{respond: receiver}
	c.url.Store("http://receiver.invalid")
	for range nodes {
		s := new(shard)
		sender := s.newSender(t, c)
		sender.URL = func() (string, error) { return c.url.Load().(string), nil }
		c.shards = append(c.shards, s)
		go sender.Run(t.Context())
	}
	synctest.Wait()
	return c
}

func (c *cluster) RoundTrip(r *http.Request) (*http.Response, error) {
	c.requests.Add(1)
	status, header := c.respond(r)
	if status == 0 {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	return &http.Response{StatusCode: status, Header: header, Body: http.NoBody}, nil
}

func (c *cluster) add(n int, kind string) {
	for i := range n {
		c.shards[i%len(c.shards)].queue.Add(message(fmt.Sprint(kind, " ", i), time.Now()))
	}
}

// timeUntil returns how long it takes until only some warnings are pending, but at most two hours.
func (c *cluster) timeUntil(pending int) (took time.Duration) {
	for ; took < 2*time.Hour; took += 100 * time.Millisecond {
		left := 0
		for _, s := range c.shards {
			left += s.queue.Backlog().Len
		}
		if left <= pending {
			break
		}
		time.Sleep(100 * time.Millisecond)
	}
	return took
}

// work waits until a time, and returns 204. If the request ends before that, it returns 0.
func work(ctx context.Context, until time.Time) int {
	select {
	case <-time.After(time.Until(until)):
		return http.StatusNoContent
	case <-ctx.Done():
		return 0
	}
}

// oneWorker needs 0.1 s for each request, even if its sender has given up. While it is busy, it responds with a status, or
// with 0 lets the request wait.
func oneWorker(whileBusy int) respond {
	var mu sync.Mutex
	var freeAt time.Time
	admit := func() (doneAt time.Time, ok bool) {
		mu.Lock()
		defer mu.Unlock()
		if now := time.Now(); !freeAt.After(now) {
			freeAt = now
		} else if whileBusy != 0 {
			return now, false
		}
		freeAt = freeAt.Add(100 * time.Millisecond)
		return freeAt, true
	}
	return func(r *http.Request) (int, http.Header) {
		if doneAt, ok := admit(); ok {
			return work(r.Context(), doneAt), nil
		}
		return whileBusy, nil
	}
}

func manyWorkers(each time.Duration) respond {
	return func(r *http.Request) (int, http.Header) { return work(r.Context(), time.Now().Add(each)), nil }
}

func TestAReceiverWithOneWorkerWastesLittle(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		for _, whileBusy := range []int{0, 429, 502, 503, 504} {
			t.Run(fmt.Sprint(nodes, " nodes and status ", whileBusy), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := startCluster(t, nodes, oneWorker(whileBusy))
					for i := range 500 { // a trickle must not raise the limit
						c.add(nodes, fmt.Sprint("early ", i))
						c.timeUntil(0)
					}
					c.requests.Store(0)
					c.add(1000, "flood")
					maxTime, maxRequests := 102*time.Second, int64(1000)
					if whileBusy != 0 { // only a rejection can tell that one more is too many
						maxTime, maxRequests = 4*time.Minute, 1600
					}
					testutil.Between(t, "the time", c.timeUntil(0), 100*time.Second, maxTime)
					testutil.Between(t, "requests", c.requests.Load(), 1000, maxRequests)
				})
			})
		}
	}
}

func TestAReceiverThatSlowsDownCatchesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slowAt, fast, slow := time.Now().Add(10*time.Second), manyWorkers(200*time.Millisecond), oneWorker(0)
		c := startCluster(t, 3, func(r *http.Request) (int, http.Header) {
			if time.Now().Before(slowAt) {
				return fast(r)
			}
			return slow(r)
		})
		c.add(15_000, "flood")
		time.Sleep(time.Until(slowAt))
		testutil.Between(t, "the time", c.timeUntil(0), 0, 5*time.Minute)
		testutil.Between(t, "requests", c.requests.Load(), 15_000, 16_000)
	})
}

func TestAReceiverWithManyWorkersGetsAllThatItCanTake(t *testing.T) {
	const warnings = 10 * minRate
	for each, want := range map[time.Duration]time.Duration{
		time.Millisecond: 11 * time.Second, 300 * time.Millisecond: 15 * time.Second, 3 * time.Second: 90 * time.Second,
	} {
		synctest.Test(t, func(t *testing.T) {
			c := startCluster(t, 1, manyWorkers(each))
			c.add(warnings, "flood")
			testutil.Between(t, fmt.Sprint("the time with responses after ", each), c.timeUntil(0), 0, want)
		})
	}
}

func TestRetryAfterGivesTheReceiverARest(t *testing.T) {
	date := func(d time.Duration) string {
		return time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC).Add(d).Format(http.TimeFormat)
	}
	for _, tt := range []struct {
		status int
		header http.Header
		want   time.Duration
	}{
		{429, http.Header{"Retry-After": {"60"}}, time.Minute},
		{500, http.Header{"Retry-After": {date(time.Minute)}}, time.Minute}, // virtual time begins with that date
		{503, http.Header{"Retry-After": {date(-time.Hour)}, "Date": {date(-61 * time.Minute)}}, time.Minute},
		{429, http.Header{"Retry-After": {"99999999999999999999999"}}, time.Hour},
		{429, http.Header{"Retry-After": {date(48 * time.Hour)}}, time.Hour},
		{429, http.Header{"Retry-After": {"-60"}}, 0},
	} {
		t.Run(fmt.Sprint(tt.header), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				upAt := time.Now().Add(time.Second)
				c := startCluster(t, 3, func(*http.Request) (int, http.Header) {
					if time.Now().Before(upAt) {
						time.Sleep(time.Millisecond) // or the scheduler decides how many warnings have had to wait by then
						return tt.status, tt.header
					}
					return http.StatusNoContent, nil
				})
				c.add(300, "early")
				time.Sleep(time.Until(upAt) - time.Nanosecond) // retries that are due at upAt would race
				testutil.Between(t, "requests", c.requests.Load(), 3, 3*4*startOpen)
				time.Sleep(time.Nanosecond)
				c.add(300, "late")
				rest := time.Second + c.timeUntil(599)
				testutil.Between(t, "the rest", rest, tt.want, tt.want+2*time.Second)
				testutil.Between(t, "the time after it", c.timeUntil(0), 0, 3*time.Second)
			})
		})
	}
}

func TestANewURLEndsARest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 1, func(r *http.Request) (int, http.Header) {
			if r.URL.Path == "/new" {
				return http.StatusNoContent, nil
			}
			return http.StatusTooManyRequests, http.Header{"Retry-After": {"3600"}}
		})
		c.add(100, "early")
		time.Sleep(time.Minute)
		c.url.Store("http://receiver.invalid/new")
		testutil.Between(t, "the time", c.timeUntil(0), 0, 2*time.Second)
	})
}

func TestAWarningThatIsAlwaysRefusedHoldsUpNoOthers(t *testing.T) {
	for _, tt := range []struct {
		status     int
		retryAfter string
	}{{0, ""}, {503, ""}, {429, "20"}} {
		t.Run(fmt.Sprint(tt), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t, 1, func(r *http.Request) (int, http.Header) {
					if body, _ := io.ReadAll(r.Body); strings.Contains(string(body), "poison") {
						return tt.status, http.Header{"Retry-After": {tt.retryAfter}}
					}
					return manyWorkers(100 * time.Millisecond)(r)
				})
				c.add(1, "poison")
				time.Sleep(time.Second)
				c.add(1, "first")
				c.timeUntil(1)
				for i := range 200 {
					c.add(20, fmt.Sprint("new ", i))
					testutil.Between(t, "the time", c.timeUntil(1), 0, 2*time.Second) // its first failure may cost a second
				}
			})
		})
	}
}

//go:build check

package sdk

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// The programs of docs/call-a-provider.md.

func callProvider(ctx context.Context, c *client.Client, request *http.Request) (*http.Response, error) {
	for {
		turn, err := c.TakeAndWait(ctx, "provider", "jobs", 1, 10*time.Minute)
		if err != nil {
			return nil, err
		}
		if !turn.Allowed {
			return nil, fmt.Errorf("no turn; try again in %v", turn.RetryAfter)
		}
		response, err := http.DefaultClient.Do(request)
		if err != nil || response.StatusCode != http.StatusTooManyRequests {
			return response, err
		}
		response.Body.Close()
		seconds, _ := strconv.Atoi(response.Header.Get("Retry-After"))
		if err := c.Pause(ctx, "provider", "jobs", time.Duration(max(seconds, 1))*time.Second); err != nil {
			return nil, err
		}
	}
}

func askInTurn(ctx context.Context, c *client.Client, prompt string, estimate int64) (Answer, error) {
	for {
		r, err := c.Reserve(ctx, "model", "jobs", 1, client.Costs(map[string]int64{"tokens": estimate}),
			client.MaxWait(10*time.Minute), client.TTL(5*time.Minute))
		if err != nil {
			return Answer{}, err
		}
		if !r.Allowed {
			return Answer{}, errors.New("no tokens became free")
		}
		answer, err := askModel(ctx, prompt)
		if err == nil && answer.RetryAfter > 0 {
			err = c.Pause(ctx, "model", "jobs", answer.RetryAfter)
		}
		if err != nil {
			return Answer{}, err // the estimate stays charged
		}
		_, err = r.CommitCosts(ctx, map[string]int64{"tokens": answer.Tokens})
		if err != nil || answer.RetryAfter == 0 {
			return answer, err
		}
	}
}

func callWithPermit(ctx context.Context, c *client.Client, request *http.Request) ([]byte, error) {
	permit, err := c.Acquire(ctx, "provider-calls", "jobs", client.MaxWait(10*time.Minute))
	if err != nil {
		return nil, err
	}
	if !permit.Allowed {
		return nil, errors.New("no permit became free")
	}
	defer permit.Release(context.WithoutCancel(ctx))
	held, stop := permit.KeepAlive(ctx)
	defer stop()
	response, err := callProvider(held, c, request.WithContext(held))
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	return io.ReadAll(response.Body)
}

const (
	providerLimit  = 50 // calls in any second
	providerJitter = 5 * time.Millisecond
	jobsPerWorker  = 20 // at a time
)

var workers = []string{"go", "node", "python"}

// A provider records its calls. The path names the worker.
type provider struct {
	url  string
	work time.Duration // for each call

	mu               sync.Mutex
	calls            []time.Time // also those that it has rejected
	served           map[string]int
	wantsPause       bool
	refusesUntil     time.Time
	pausedUntil      time.Time     // by its Retry-After, which is rounded up
	paused           time.Duration // in total
	refused, inPause int           // calls; the latter includes those that it has served
	running, busiest int
}

func startProvider(t *testing.T, work time.Duration) *provider {
	p := &provider{work: work, served: map[string]int{}}
	server := httptest.NewServer(p)
	t.Cleanup(server.Close)
	p.url = server.URL
	return p
}

func (p *provider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/" { // a worker's first request takes long, because it loads its HTTP client
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	p.calls = append(p.calls, now)
	if p.wantsPause {
		p.wantsPause, p.refusesUntil = false, now.Add(time.Second)
	}
	refuses := now.Before(p.refusesUntil)
	if refuses || now.Before(p.pausedUntil) {
		p.inPause++
	}
	if refuses {
		until := now.Add(time.Second)
		p.paused += min(time.Second, until.Sub(p.pausedUntil))
		p.pausedUntil = until
		p.refused++
		w.Header().Set("Retry-After", "1")
		w.WriteHeader(http.StatusTooManyRequests)
		return
	}
	p.running++
	p.busiest = max(p.busiest, p.running)
	p.mu.Unlock()
	time.Sleep(p.work)
	p.mu.Lock()
	p.running--
	p.served[r.URL.Path[1:]]++
}

// await waits until done is true, and calls it with the lock held.
func (p *provider) await(t *testing.T, what string, done func() bool) {
	testutil.Eventually(t, what, func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		return done()
	})
}

// startWorkers lets each worker run its jobs until stop is called. They do jobs each, or go on forever if that is -1.
func (g *guide) startWorkers(p *provider, withPermits bool, jobs int) (stop func()) {
	js, python := "callProvider(url).then((response) => response.text())", "call_provider"
	if withPermits {
		js, python = "callWithPermit(url)", "call_with_permit"
	}
	stopNode := g.start("node", g.nodeProgram("worker", g.blocks("js", "")+fmt.Sprintf(`
await fetch(%[1]q);
setInterval(() => {}, 1000);
const url = %[1]q + "/node", work = async () => { for (let n = %[4]d; n !== 0; n--) await %[2]s; };
await Promise.all(Array.from({ length: %[3]d }, work));`, p.url, js, jobsPerWorker, jobs)))
	stopPython := g.start(g.python, g.pythonProgram("worker", "Client", g.blocks("python", "")+fmt.Sprintf(`
import concurrent.futures, httpx, os, threading, traceback
http = httpx.Client(trust_env=False)
http.get(%[1]q)
def work(n=%[4]d):
    while n != 0:
        %[2]s(%[1]q + "/python")
        n -= 1
threading.excepthook = lambda failure: (traceback.print_exception(failure.exc_value), os._exit(1))
for _ in range(%[3]d):
    threading.Thread(target=work).start()
threading.Event().wait()`, p.url, python, jobsPerWorker, jobs)))

	ctx, cancel := context.WithCancel(g.t.Context())
	var running sync.WaitGroup
	c := g.goClient()
	for range jobsPerWorker {
		running.Go(func() {
			for n := jobs; n != 0 && ctx.Err() == nil; n-- {
				if err := callInGo(ctx, c, p.url+"/go", withPermits); err != nil && ctx.Err() == nil {
					g.t.Error(err)
					return
				}
			}
		})
	}
	return func() { stopNode(); stopPython(); cancel(); running.Wait() }
}

func callInGo(ctx context.Context, c *client.Client, url string, withPermit bool) error {
	request, err := http.NewRequest("GET", url, nil)
	if err != nil {
		return err
	}
	if withPermit {
		_, err = callWithPermit(ctx, c, request)
		return err
	}
	response, err := callProvider(ctx, c, request)
	if err != nil {
		return err
	}
	return response.Body.Close()
}

func TestWorkersShareAProvider(t *testing.T) {
	g := openGuide(t, "call-a-provider.md", 3)
	g.wantGoIn("provider_test.go")
	g.apply(g.blocks("yaml", "# provider.yaml"))
	const tries = 4
	for range tries {
		g.cluster.heal(t)
		if shareAProvider(t, g) {
			return
		}
	}
	t.Errorf("the machine has held calls up in each of %d runs; run the test when it is idle", tries)
}

// shareAProvider reports false if the limit was exceeded while the machine held processes up for longer than the guide's margin allows.
func shareAProvider(t *testing.T, g *guide) (counts bool) {
	p := startProvider(t, 0)
	stop := sync.OnceFunc(g.startWorkers(p, false, -1))
	defer stop()
	var first int // the first call after all workers have started, which needs both cores of a small machine
	p.await(t, "all workers call", func() bool { first = len(p.calls); return len(p.served) == len(workers) })
	longestStall := watchForStalls()
	awaitCalls := func(then func()) {
		var before int
		p.await(t, "the provider is idle", func() bool { before = len(p.calls); return true })
		p.await(t, "more calls arrive", func() bool {
			if len(p.calls) >= before+3*providerLimit {
				then()
				return true
			}
			return false
		})
	}
	pause := func() { p.wantsPause = true }
	awaitCalls(pause)
	awaitCalls(func() {})
	leader := g.cluster.leader(t, "jobs")
	awaitCalls(pause)
	leader.Proc.Kill() // while the workers pause the key, and move their turns
	awaitCalls(func() {})
	stall := longestStall()
	stop()

	p.mu.Lock()
	defer p.mu.Unlock()
	calls, tightest := p.calls[first:], time.Hour
	for i := range calls[providerLimit:] {
		tightest = min(tightest, calls[i+providerLimit].Sub(calls[i]))
	}
	share := float64(len(calls)-p.inPause) / (calls[len(calls)-1].Sub(calls[0]) - p.paused).Seconds() / providerLimit
	t.Logf("served %v, which is %.1f%% of the limit; refused %d in pauses; %d calls took at least %v; the longest stall was %v",
		p.served, 100*share, p.refused, providerLimit+1, tightest, stall)
	exceeds, wastes := tightest < time.Second-providerJitter, share < 0.9
	if (exceeds || wastes) && stall > 30*time.Millisecond {
		return false
	}
	testutil.Equal(t, "the workers exceed the limit", exceeds, false)
	testutil.Equal(t, "they use less than 90% of it", wastes, false)
	testutil.Between(t, "the calls in two pauses of a second", p.refused, 2, providerLimit/2)
	return true
}

// watchForStalls measures how late this process wakes up, until the result is called.
func watchForStalls() (longest func() time.Duration) {
	result := make(chan time.Duration)
	go func() {
		for stall := time.Duration(0); ; {
			start := time.Now()
			select {
			case result <- stall:
				return
			case <-time.After(time.Millisecond):
				stall = max(stall, time.Since(start))
			}
		}
	}()
	return func() time.Duration { return <-result }
}

func TestWorkersShareAProvidersPermits(t *testing.T) {
	g := openGuide(t, "call-a-provider.md", 1)
	g.apply(g.blocks("yaml", "# quota.yaml") + "---\n" + g.blocks("yaml", "# calls.yaml"))
	p := startProvider(t, 200*time.Millisecond)
	defer g.startWorkers(p, true, 1)()
	for _, name := range workers {
		p.await(t, name+" has done its jobs", func() bool { return p.served[name] == jobsPerWorker })
	}
	p.await(t, "no call is running", func() bool { return p.running == 0 })
	testutil.Equal(t, "the most calls at a time", p.busiest, 4)
}

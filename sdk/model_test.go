//go:build check

package sdk

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// The limits of the model in docs/call-a-provider.md, for a second. It allows a burst of that much.
const (
	modelRequests = 10_000.0 / 60
	modelTokens   = 10_000_000.0 / 60
)

// Answer is what the model says to a prompt, which is a URL with the call's worker, tokens and estimate.
type Answer struct {
	Tokens     int64
	RetryAfter time.Duration
}

func askModel(ctx context.Context, prompt string) (Answer, error) {
	request, err := http.NewRequestWithContext(ctx, "GET", prompt, nil)
	if err != nil {
		return Answer{}, err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return Answer{}, err
	}
	defer response.Body.Close()
	var a struct{ Tokens, RetryAfterMs int64 }
	err = json.NewDecoder(response.Body).Decode(&a)
	return Answer{a.Tokens, time.Duration(a.RetryAfterMs) * time.Millisecond}, err
}

type modelCall struct {
	at               time.Time
	worker           string
	tokens, estimate float64
}

// A model records the calls that it serves.
type model struct {
	mu           sync.Mutex
	calls        []modelCall
	served       map[string]int
	refusesUntil time.Time
	refused      int
}

const modelWork = 100 * time.Millisecond

func (m *model) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	call := modelCall{worker: r.URL.Path[1:]}
	call.tokens, _ = strconv.ParseFloat(r.FormValue("tokens"), 64)
	call.estimate, _ = strconv.ParseFloat(r.FormValue("estimate"), 64)
	m.mu.Lock()
	call.at = time.Now()
	if rest := m.refusesUntil.Sub(call.at); rest > 0 {
		m.refused++
		m.mu.Unlock()
		fmt.Fprintf(w, `{"tokens":0,"retryAfterMs":%d}`, rest.Milliseconds()+1)
		return
	}
	m.calls = append(m.calls, call)
	m.served[call.worker]++
	m.mu.Unlock()
	time.Sleep(modelWork)
	fmt.Fprintf(w, `{"tokens":%.0f,"retryAfterMs":0}`, call.tokens)
}

// await waits until done is true, and calls it with the lock held.
func (m *model) await(t *testing.T, what string, done func() bool) {
	testutil.Eventually(t, what, func() bool {
		m.mu.Lock()
		defer m.mu.Unlock()
		return done()
	})
}

// job is a prompt and its estimate, which is a list in JSON.
type job [2]any

// someJobs returns jobs of 200 to 2,200 tokens. Their estimates are half of that, or up to three times as much.
func someJobs(random *rand.Rand, url string, n int) (jobs []job) {
	for range n {
		tokens := 200 + random.Int64N(2001)
		estimate := tokens * []int64{1, 3, 4, 6}[random.IntN(4)] / 2
		estimate += 999 - (estimate+999)%1000 // whole thousands, as the guide says
		jobs = append(jobs, job{fmt.Sprintf("%s?tokens=%d&estimate=%d", url, tokens, estimate), estimate})
	}
	return jobs
}

func (g *guide) writeJobs(name string, jobs []job) string {
	text, err := json.Marshal(jobs)
	testutil.Must(g.t, err)
	return g.write(name+".json", string(text))
}

func (g *guide) startNodeJobs(name string, jobs []job) (kill func()) {
	return g.start("node", g.nodeProgram(name, g.blocks("js", "")+fmt.Sprintf(`
import { readFileSync } from "node:fs";
const askModel = async (prompt) => (await fetch(prompt)).json();
setInterval(() => {}, 1000);
await Promise.all(JSON.parse(readFileSync(%q)).map((job) => askInTurn(...job)));`, g.writeJobs(name, jobs))))
}

func (g *guide) startPythonJobs(jobs []job) {
	g.start(g.python, g.pythonProgram("python", "AsyncClient", g.blocks("python", "")+fmt.Sprintf(`
import asyncio, json, types, urllib.parse
async def ask_model(prompt):
    url = urllib.parse.urlsplit(prompt)
    reader, writer = await asyncio.open_connection(url.hostname, url.port)
    writer.write(f"GET {url.path}?{url.query} HTTP/1.0\r\n\r\n".encode())
    answer = json.loads((await reader.read()).split(b"\r\n\r\n")[1])
    writer.close()
    return types.SimpleNamespace(tokens=answer["tokens"], retry_after=answer["retryAfterMs"] / 1000)
async def main():
    await asyncio.gather(*(ask_in_turn(*job) for job in json.load(open(%q))))
    await asyncio.Event().wait()
asyncio.run(main())`, g.writeJobs("python", jobs))))
}

func TestWorkersShareAModel(t *testing.T) {
	const jobsEach = 1667
	g := openGuide(t, "call-a-provider.md", 3)
	g.apply(g.blocks("yaml", "# model.yaml"))
	m, random := &model{served: map[string]int{}}, rand.New(rand.NewPCG(testutil.Seed(t), 0))
	server := httptest.NewServer(m)
	t.Cleanup(server.Close)

	g.startPythonJobs(someJobs(random, server.URL+"/python", jobsEach))
	g.startNodeJobs("node", someJobs(random, server.URL+"/node", jobsEach))
	kill := g.startNodeJobs("killed", someJobs(random, server.URL+"/killed", jobsEach))
	m.await(t, "the other workers call", func() bool { return len(m.served) == 3 })
	c := g.goClient()
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	for _, j := range someJobs(random, server.URL+"/go", jobsEach) {
		running.Go(func() {
			if _, err := askInTurn(ctx, c, j[0].(string), j[1].(int64)); err != nil && ctx.Err() == nil {
				t.Error(err)
			}
		})
	}

	awaitCalls := func(n int, then func()) {
		m.await(t, fmt.Sprint(n, " calls"), func() bool { return len(m.calls) >= n })
		then()
	}
	refuse := func() {
		m.await(t, "it refuses", func() bool { m.refusesUntil = time.Now().Add(time.Second); return true })
	}
	awaitCalls(1000, refuse)
	awaitCalls(1500, kill)
	awaitCalls(2000, func() { g.cluster.leader(t, "jobs").Proc.Kill() })
	awaitCalls(2500, refuse)
	awaitCalls(3000, func() {
		urgent, err := c.Reserve(ctx, "model", "jobs", 1, client.Costs(map[string]int64{"tokens": 15_000}),
			client.MaxWait(time.Second), client.Priority())
		testutil.Must(t, err)
		testutil.Equal(t, "a large call with priority passes the backlog", urgent.Allowed, true)
		_, err = urgent.Cancel(ctx)
		testutil.Must(t, err)
	})
	for n := 3500; n <= 3*jobsEach; n += 500 {
		awaitCalls(n, func() {})
	}
	m.await(t, "all jobs are done", func() bool { return len(m.calls)-m.served["killed"] == 3*jobsEach })
	m.mu.Lock()
	defer m.mu.Unlock()
	m.checkLimits(t)
	m.checkShares(t, m.calls[500:3500], 2*time.Second)
	testutil.Between(t, "the calls in two pauses", m.refused, 2, 100)
}

// checkLimits checks that the calls exceed no limit, except by the underestimates of the last second.
func (m *model) checkLimits(t *testing.T) {
	requests, tokens := modelRequests, modelTokens
	for i, call := range m.calls {
		elapsed := call.at.Sub(m.calls[max(0, i-1)].at).Seconds()
		requests = min(requests+elapsed*modelRequests, modelRequests) - 1
		tokens = min(tokens+elapsed*modelTokens, modelTokens) - call.tokens
		var underestimated float64
		for _, c := range slices.Backward(m.calls[:i+1]) {
			if call.at.Sub(c.at) > time.Second {
				break
			}
			underestimated += max(0, c.tokens-c.estimate)
		}
		if requests < 0 || tokens < -underestimated {
			t.Fatalf("call %d leaves %.0f requests and %.0f tokens, with underestimates of %.0f", i, requests, tokens, underestimated)
		}
	}
}

// checkShares checks how much of the tighter limit some calls use outside the pauses, and that no worker starves.
func (m *model) checkShares(t *testing.T, calls []modelCall, paused time.Duration) {
	var tokens float64
	served := map[string]int{}
	for _, call := range calls {
		tokens += call.tokens
		served[call.worker]++
	}
	share := tokens / (calls[len(calls)-1].at.Sub(calls[0].at) - paused).Seconds() / modelTokens
	t.Logf("served %v, which is %.1f%% of the tokens; refused %d in pauses", served, 100*share, m.refused)
	testutil.Between(t, "the share of the tokens", share, 0.9, 1.1)
	for _, name := range workers {
		testutil.Between(t, "the calls of "+name, served[name], len(calls)/10, len(calls))
	}
}

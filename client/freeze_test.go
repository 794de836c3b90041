//go:build unix

package client_test

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

const (
	freezePolicies = `
{name: strict, limits: [{rate: 1000000, per: 1s}], on_unavailable: open, on_unavailable_for: 5s}
---
{name: leased, limits: [{rate: 1000000, per: 1s}], on_unavailable: open, mode: leased, lease_ttl: 1m}`

	// freezeTime exceeds takerTimeout, on_unavailable_for, and the five seconds that a lease request may take.
	freezeTime   = 5500 * time.Millisecond
	takerTimeout = 3 * time.Second
	takerEnv     = "RLSTORE_TEST_TAKER" // has the store's URL, if this process is a taker
	breakerOpens = "is not responding; its calls fail immediately"
)

// runTaker takes a token for each line "POLICY DEADLINE" of its input, and prints the source or the error.
func runTaker(t *testing.T, url string) {
	c := newClient(t, []string{url}, client.WithOnlyEndpoints(), client.WithTimeout(takerTimeout),
		client.WithUnavailable(client.Open), client.WithLogger(slog.New(slog.NewTextHandler(os.Stderr, nil))))
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		policy, text, _ := strings.Cut(in.Text(), " ")
		deadline, err := time.ParseDuration(text)
		testutil.Must(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), deadline)
		if d, err := c.Take(ctx, policy, "k", 1); err != nil {
			fmt.Println("error")
		} else {
			fmt.Println(d.Source)
		}
		cancel()
	}
}

// taker is a process with a client, and the store that it uses.
type taker struct {
	t     *testing.T
	store *rltest.Store
	cmd   *exec.Cmd
	in    io.WriteCloser
	out   *bufio.Reader

	mu       sync.Mutex             // held during a freeze, so that no request is answered
	freezeAt func(body []byte) bool // nil after the freeze
}

func startTaker(t *testing.T) *taker {
	p := &taker{t: t, store: rltest.New(t, freezePolicies, rltest.Running())}
	server := httptest.NewServer(p)
	t.Cleanup(server.Close)
	p.cmd = exec.Command(os.Args[0], "-test.run=^TestFrozenTimeIsNoOutage$")
	p.cmd.Env, p.cmd.Stderr = append(os.Environ(), takerEnv+"="+server.URL), new(strings.Builder)
	out, err := p.cmd.StdoutPipe()
	testutil.Must(t, err)
	p.out = bufio.NewReader(out)
	p.in, err = p.cmd.StdinPipe()
	testutil.Must(t, err)
	testutil.Must(t, p.cmd.Start())
	t.Cleanup(func() { p.cmd.Process.Kill(); p.cmd.Wait() })
	return p
}

func (p *taker) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	r.Body = io.NopCloser(bytes.NewReader(body))
	p.mu.Lock()
	if p.freezeAt != nil && p.freezeAt(body) {
		p.freezeAt = nil
		p.freeze()
		time.Sleep(50 * time.Millisecond) // so that the taker's timers fire before it has an answer
	}
	p.mu.Unlock()
	if resp, err := p.store.RoundTrip(r); err == nil { // unlike ServeHTTP, it has the store's outages
		defer resp.Body.Close()
		w.Header().Set("Content-Type", resp.Header.Get("Content-Type"))
		w.WriteHeader(resp.StatusCode)
		io.Copy(w, resp.Body)
	}
}

func (p *taker) freeze() {
	p.cmd.Process.Signal(syscall.SIGSTOP)
	time.Sleep(freezeTime)
	p.cmd.Process.Signal(syscall.SIGCONT)
}

// freezeDuring freezes the taker while it waits for the answer to the next request that matches.
func (p *taker) freezeDuring(matches func(body []byte) bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.freezeAt = matches
}

func (p *taker) wasFrozen() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.freezeAt == nil
}

func anyRequest([]byte) bool { return true }

func batchWith(kind wire.Kind) func([]byte) bool {
	return func(body []byte) bool {
		b, err := wire.DecodeBatch(body)
		return err == nil && b.Has(kind)
	}
}

// take returns the source of a take, or "error".
func (p *taker) take(policy string, deadline time.Duration) string {
	p.t.Helper()
	fmt.Fprintln(p.in, policy, deadline)
	line, err := p.out.ReadString('\n')
	testutil.Must(p.t, err)
	return strings.TrimSpace(line)
}

// wantNoOutage checks that the cluster decides the next take, and that no breaker has ever opened.
func (p *taker) wantNoOutage() {
	p.t.Helper()
	testutil.Equal(p.t, "frozen", p.wasFrozen(), true)
	testutil.Equal(p.t, "the next take", p.take("strict", time.Hour), api.SourceStore)
	p.in.Close()
	testutil.Must(p.t, p.cmd.Wait())
	if log := fmt.Sprint(p.cmd.Stderr); strings.Contains(log, breakerOpens) {
		p.t.Errorf("a breaker has opened:\n%s", log)
	}
}

func TestFrozenTimeIsNoOutage(t *testing.T) {
	if url := os.Getenv(takerEnv); url != "" {
		runTaker(t, url)
		return
	}
	t.Parallel()
	var cases sync.WaitGroup // they only wait, so they all run at once
	defer cases.Wait()
	run := func(name string, test func(*testing.T, *taker)) {
		cases.Go(func() { t.Run(name, func(t *testing.T) { test(t, startTaker(t)) }) })
	}
	run("while it connects", func(t *testing.T, p *taker) {
		p.freezeDuring(anyRequest)
		testutil.Equal(t, "source", p.take("strict", time.Hour), api.SourceStore)
		p.wantNoOutage()
	})
	run("during a take", func(t *testing.T, p *taker) {
		p.take("strict", time.Hour)
		p.freezeDuring(batchWith(wire.Take))
		testutil.Equal(t, "source", p.take("strict", time.Hour), api.SourceStore)
		p.wantNoOutage()
	})
	run("past the caller's deadline", func(t *testing.T, p *taker) {
		p.take("strict", time.Hour)
		p.freezeDuring(batchWith(wire.Take))
		testutil.Equal(t, "source", p.take("strict", takerTimeout), "error")
		p.wantNoOutage()
	})
	run("during a lease request", func(t *testing.T, p *taker) {
		p.freezeDuring(batchWith(wire.Lease))
		for !p.wasFrozen() {
			if source := p.take("leased", time.Hour); source != api.SourceStore && source != api.SourceLease {
				t.Fatalf("got the source %s, want the store or a lease", source)
			}
		}
		p.wantNoOutage()
	})
	run("in a real outage", func(t *testing.T, p *taker) {
		p.take("strict", time.Hour)
		p.store.SetOutage(rltest.NoLeader)
		p.freezeDuring(batchWith(wire.Take))
		testutil.Equal(t, "the first take", p.take("strict", time.Hour), api.SourceOpen)
		p.freeze()
		testutil.Equal(t, "after another freeze", p.take("strict", time.Hour), api.SourceOpen)
		testutil.Eventually(t, "on_unavailable_for runs out", func() bool {
			return p.take("strict", time.Hour) == "error"
		})
	})
}

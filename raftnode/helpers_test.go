package raftnode

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/internal/describe"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/raftnode/replica"
)

// lineCount is a log that counts lines with a given text, by the rest of the line.
type lineCount struct {
	text string

	mu   sync.Mutex // guards seen
	seen map[string]int
}

func countLines(text string) *lineCount { return &lineCount{text: text, seen: map[string]int{}} }

func (l *lineCount) Write(p []byte) (int, error) {
	if _, rest, ok := strings.Cut(string(p), l.text); ok {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.seen[rest]++
	}
	return len(p), nil
}

func (l *lineCount) counts() map[string]int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.seen)
}

// reserveAddr returns a loopback address that stays free while its node is down. The port is below the
// range that the kernel assigns, and holding the same UDP port makes other tests skip it.
func reserveAddr(t *testing.T) string {
	t.Helper()
	for range 1000 {
		addr := fmt.Sprintf("127.0.0.1:%d", 12_000+rand.IntN(20_000))
		reservation, err := net.ListenPacket("udp", addr)
		if err != nil {
			continue
		}
		t.Cleanup(func() { reservation.Close() })
		if l, err := net.Listen("tcp", addr); err == nil {
			l.Close()
			return addr
		}
	}
	t.Fatal("there is no free port")
	return ""
}

func isReady(n *Node) bool {
	return !slices.ContainsFunc(n.Ready(), func(c describe.ReadinessCheck) bool { return !c.OK })
}

// inAllGroups reports whether n has opened its groups and ok holds for each of them.
func inAllGroups(n *Node, ok func(*group) bool) bool {
	groups := n.groups()
	return groups.formed() && !slices.ContainsFunc(groups.all, func(g *group) bool { return !ok(g) })
}

// keyOf returns a key that shard owns.
func keyOf(n *Node, shard uint32) string {
	for i := 0; ; i++ {
		if k := fmt.Sprintf("key-%d", i); n.Catalog().Route(api.Slot(k)) == shard {
			return k
		}
	}
}

// proposal is a take that nobody withdraws.
type proposal struct {
	batch  wire.Batch
	result chan proposalResult
}

type proposalResult struct {
	reply []byte
	err   error
}

var testSet = policy.NewSet(wire.SetInfo{Policy: "p", Revision: 1,
	Limits: []wire.LimitInfo{{Name: "l", Rate: 1, PerNS: int64(8760 * time.Hour), Burst: 10}}}) // too slow to refill during a test

func (p *proposal) Batch() *wire.Batch           { return &p.batch }
func (p *proposal) Sets() []*policy.Set          { return []*policy.Set{testSet} }
func (p *proposal) Claim() bool                  { return true }
func (p *proposal) Done(reply []byte, err error) { p.result <- proposalResult{bytes.Clone(reply), err} }

// submit proposes one take with a request id.
func submit(n *Node, shard uint32, id string) <-chan proposalResult {
	p := &proposal{result: make(chan proposalResult, 1)}
	p.batch.Add(wire.Op{Kind: wire.Take, Policy: p.batch.Ref("p"), Cost: 1, Key: keyOf(n, shard), RequestID: id})
	n.Shards.Submit(shard, p)
	return p.result
}

// take proposes one take with a request id, and returns its result.
func take(t *testing.T, n *Node, shard uint32, id string) (wire.Result, error) {
	t.Helper()
	p := <-submit(n, shard, id)
	if p.err != nil {
		return wire.Result{}, p.err
	}
	r, err := wire.DecodeReply(p.reply)
	if err != nil {
		t.Fatal(err)
	}
	var res wire.Result
	if ok, err := r.Next(&res); !ok || err != nil {
		t.Fatalf("reply without a result: %v", err)
	}
	return res, nil
}

// requestContext returns the context of one request. Its timeout suits a slow machine.
func requestContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), 60*time.Second)
	t.Cleanup(cancel)
	return ctx
}

// memberIDs returns the members of the cluster as far as n knows.
func memberIDs(n *Node) (ids []string) {
	for _, m := range n.Cluster().Nodes {
		ids = append(ids, m.ID)
	}
	return ids
}

// finalProblem retries f while its error is retryable, and returns the last error. If f succeeds, the problem
// is empty.
func finalProblem(t *testing.T, f func() error) (p *api.Problem) {
	t.Helper()
	testutil.Eventually(t, "a final answer", func() bool {
		p = &api.Problem{}
		err := f()
		if err != nil {
			p = api.AsProblem(err)
		}
		return err == nil || !p.Retryable
	})
	return p
}

// failedCheck returns why a check of n fails, or "".
func failedCheck(n *Node, name string) string {
	for _, check := range n.Ready() {
		if check.Name == name && !check.OK {
			return check.Detail
		}
	}
	return ""
}

// mustSucceed retries f until it succeeds, and fails the test on a permanent error. The pause after a failed
// transfer counts as temporary, because transfers can fail on a busy machine.
func mustSucceed(t *testing.T, f func() error) {
	t.Helper()
	deadline := time.Now().Add(60 * time.Second)
	for {
		err := f()
		if err == nil {
			return
		}
		p := api.AsProblem(err)
		if time.Now().After(deadline) || !p.Retryable && !strings.Contains(p.Detail, replica.ErrCantLead.Error()) {
			t.Fatal(err)
		}
		time.Sleep(time.Millisecond)
	}
}

// tokensLeft returns how many tokens a bucket of testSet has left.
func tokensLeft(t *testing.T, b *fsm.Machine, key string) int64 {
	t.Helper()
	var res wire.Result
	testutil.Eventually(t, "the replica knows its slots", func() bool {
		r, err := wire.DecodeReply(b.StalePeek(wire.Op{Kind: wire.Peek, Key: key}, testSet))
		if err != nil {
			t.Fatal(err)
		}
		ok, err := r.Next(&res)
		return ok && err == nil && res.Status == wire.StatusState
	})
	return res.Limits[0].Remaining
}

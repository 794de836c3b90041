package clustertest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/cluster-test/send"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func (n *node) api() send.HTTP {
	return send.HTTP{Client: process.HTTPClient, Addr: n.HTTP, TLS: n.TLS, Timeout: waitTimeout}
}

// call is like [send.HTTP.Call], but fails if the answer has a field that out lacks.
func (n *node) call(method, path string, in, out any) error {
	var answer []byte
	if err := n.api().Call(context.Background(), method, path, in, &answer); err != nil || out == nil {
		return err
	}
	dec := json.NewDecoder(bytes.NewReader(answer))
	dec.DisallowUnknownFields()
	return dec.Decode(out)
}

// callWithRetry repeats a call while it fails with a retryable problem.
func (n *node) callWithRetry(method, path string, in, out any) error {
	return retry(func() error { return n.call(method, path, in, out) })
}

// take sends one request to n.
func (n *node) take(r api.TakeRequest) (d api.Decision, err error) {
	err = n.call("POST", "/v1/take", r, &d)
	return d, err
}

// proxyCheck sends a proxy's check, and returns an error unless it passes. The policy must read its key from X-Key.
func (n *node) proxyCheck(ctx context.Context, policy, key string) error {
	req, _ := http.NewRequestWithContext(ctx, http.MethodGet, n.URL()+"/v1/check/"+policy, nil)
	req.Header.Set("X-Key", key)
	resp, err := process.HTTPClient.Do(req)
	if err != nil {
		return err
	}
	resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return errors.New(resp.Status)
	}
	return nil
}

// peek returns a bucket's state. query can be "?consistency=stale".
func (n *node) peek(policy, key, query string) (s api.PeekResponse, err error) {
	err = n.call("POST", "/v1/peek"+query, api.KeyRequest{Policy: policy, Key: key}, &s)
	return s, err
}

// takeWithRetry repeats a take with the same request id until it is decided.
func (n *node) takeWithRetry(r api.TakeRequest) (d api.Decision, err error) {
	if r.RequestID == "" {
		r.RequestID = fmt.Sprintf("%016x%016x", rand.Uint64(), rand.Uint64())
	}
	err = retry(func() error { d, err = n.take(r); return err })
	return d, err
}

func (n *node) mustTake(t testing.TB, r api.TakeRequest) api.Decision {
	t.Helper()
	d, err := n.takeWithRetry(r)
	if err != nil {
		t.Fatalf("take from %s: %v", n.ID, err)
	}
	return d
}

func (n *node) mustPeek(t testing.TB, policy, key string) (s api.PeekResponse) {
	t.Helper()
	err := retry(func() (err error) { s, err = n.peek(policy, key, ""); return err })
	if err != nil {
		t.Fatalf("peek through %s: %v", n.ID, err)
	}
	return s
}

// wantLeft fails the test unless n says that a bucket has this many tokens.
func (n *node) wantLeft(t testing.TB, policy, key string, want int64) {
	t.Helper()
	if s := n.mustPeek(t, policy, key); s.Remaining != want {
		t.Errorf("%s says that %d tokens of %s %s are left, want %d", n.ID, s.Remaining, policy, key, want)
	}
}

// putBucketPolicy stores a policy with one token bucket.
func (n *node) putBucketPolicy(t testing.TB, name string, rate int64, per time.Duration, burst int64) api.Policy {
	t.Helper()
	return n.putPolicy(t, api.Policy{Name: name, Limits: oneBucket(rate, per, burst)})
}

func oneBucket(rate int64, per time.Duration, burst int64) []api.Limit {
	return []api.Limit{{Name: "only", Rate: rate, Per: api.Duration(per), Burst: burst}}
}

// putPolicy forces the edit, because these tests also cover harmful ones.
func (n *node) putPolicy(t testing.TB, p api.Policy) (stored api.Policy) {
	t.Helper()
	if err := n.callWithRetry("PUT", "/v1/policies/"+p.Name+"?force=true", p, &stored); err != nil {
		t.Fatalf("put policy %s: %v", p.Name, err)
	}
	return stored
}

// unique adds a number to name, so that tests with the same cluster don't share policies or request
// ids.
func unique(name string) string { return fmt.Sprintf("%s-%d", name, uniqueCounter.Add(1)) }

var uniqueCounter atomic.Int64

// year is the period of buckets that must not refill during a test.
const year = 8760 * time.Hour

// putTokens stores a new policy with a bucket that doesn't refill during a test.
func (c *cluster) putTokens(t testing.TB, burst int64) api.Policy {
	t.Helper()
	return c.nodes[0].putBucketPolicy(t, unique("tokens"), 1, year, burst)
}

// metric returns the value of a metric. name includes its labels.
func (n *node) metric(name string) (float64, error) {
	page, err := n.Get(context.Background(), "/metrics")
	if err != nil {
		return 0, err
	}
	for line := range strings.SplitSeq(string(page), "\n") {
		if value, ok := strings.CutPrefix(line, name+" "); ok {
			return strconv.ParseFloat(value, 64)
		}
	}
	return 0, fmt.Errorf("node %s has no metric %s", n.ID, name)
}

func (n *node) mustMetric(t testing.TB, name string) float64 {
	t.Helper()
	value, err := n.metric(name)
	testutil.Must(t, err)
	return value
}

// status returns what n knows about its cluster.
func (n *node) status() (s api.Cluster, err error) {
	err = n.call("GET", "/v1/cluster", nil, &s)
	return s, err
}

// waitForStatus waits until n's view of its cluster meets a condition.
func (n *node) waitForStatus(t testing.TB, what string, done func(api.Cluster) bool) {
	t.Helper()
	testutil.EventuallyOK(t, what, func() error {
		s, err := n.status()
		if err == nil && !done(s) {
			text, _ := json.Marshal(s)
			return fmt.Errorf("%s says %s", n.ID, text)
		}
		return err
	})
}

// waitForWarning waits until n's status has a warning that contains text.
func (n *node) waitForWarning(t testing.TB, text string) {
	t.Helper()
	n.waitForStatus(t, "the status has a warning", func(s api.Cluster) bool {
		return slices.ContainsFunc(s.Nodes, func(m api.ClusterNode) bool {
			return slices.ContainsFunc(m.Warnings, func(w string) bool { return strings.Contains(w, text) })
		})
	})
}

// isListedIn reports whether a status has n as a reachable member at its current addresses.
func (n *node) isListedIn(s api.Cluster) bool {
	return slices.ContainsFunc(s.Nodes, func(m api.ClusterNode) bool {
		return m.ID == n.ID && m.HTTP == n.URL() && m.Raft == n.Raft && m.Reachable
	})
}

// waitForOwnCopy waits until n's own copy of a bucket has this many tokens.
func (n *node) waitForOwnCopy(t testing.TB, policy, key string, want int64) {
	t.Helper()
	testutil.EventuallyOK(t, "the copy of "+n.ID+" is up to date", func() error {
		s, err := n.peek(policy, key, "?consistency=stale")
		if err == nil && s.Remaining != want {
			return fmt.Errorf("%s has %d tokens left, want %d", key, s.Remaining, want)
		}
		return err
	})
}

// approve lets a waiting node join through n.
func (n *node) approve(t testing.TB, id string) {
	t.Helper()
	testutil.EventuallyOK(t, "a waiting node is approved", func() error {
		return n.call("POST", "/v1/cluster/members", api.MemberRequest{ID: id}, nil)
	})
}

// retry repeats f while it fails with a retryable problem. On a slow machine, a shard can lose its
// leader at any time.
func retry(f func() error) error {
	deadline := time.Now().Add(waitTimeout)
	for {
		err := f()
		var p *api.Problem
		if !errors.As(err, &p) || !p.Retryable || time.Now().After(deadline) {
			return err
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// putMonthly stores a new policy that keeps its usage. In soft mode, it doesn't sync by itself during a test.
func (n *node) putMonthly(t *testing.T, mode string) string {
	p := api.Policy{
		Name: unique(mode), Mode: mode,
		Limits: []api.Limit{{Algorithm: "fixed_window", Rate: 1e9, Per: api.Month, Keep: 2}},
	}
	switch mode {
	case api.ModeLeased:
		p.LeaseTTL = api.Duration(time.Minute)
	case api.ModeSoft:
		p.SyncInterval = api.Duration(time.Minute)
	}
	return n.putPolicy(t, p).Name
}

// billed returns the sums of all windows of a policy.
func (n *node) billed(t *testing.T, policy string) (used, unconfirmed int64) {
	t.Helper()
	var list api.UsageList
	testutil.Must(t, n.callWithRetry("GET", "/v1/usage?window=all&policy="+policy, nil, &list))
	for _, row := range list.Usage {
		used, unconfirmed = used+row.Used, unconfirmed+row.Unconfirmed
	}
	return used, unconfirmed
}

package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// A call that was told that nothing was applied must not be sent afterwards.
func TestCallThatLeavesBeforeTheFirstAttemptIsNotSent(t *testing.T) {
	c := offlineClient(t)
	b := &batch{sender: newSender(c, 1), waiting: 2}
	for _, key := range []string{"left", "stays"} {
		b.items = append(b.items, item{call: c.newCall(1, 0), policy: "p", Op: wire.Op{Key: key, Cost: 1}})
	}
	b.seal(func() {})
	if maybeApplied, _ := b.leave(b.items[0].call); maybeApplied {
		t.Error("the take counts as possibly applied, although nothing was sent")
	}
	got, err := wire.DecodeBatch(b.nextAttempt().body)
	if err != nil {
		t.Fatal(err)
	}
	for _, op := range got.All() {
		if op.Key != "stays" {
			t.Errorf("the batch still contains the take of %q", op.Key)
		}
	}
}

// The kind of an error must always agree with the outcome of the problem.
func TestErrorKindsMatchOutcomes(t *testing.T) {
	for _, info := range api.Codes {
		if err := problemError(api.NewProblem(info.Code, "no")); errors.Is(err, ErrOutcomeUnknown) != (info.Outcome == api.Unknown) {
			t.Errorf("%s with outcome %s became %v", info.Code, info.Outcome, err)
		}
	}
}

func TestABatchPrefersSampledTraces(t *testing.T) {
	for name, c := range map[string]struct{ calls, want string }{
		"none sampled":       {"a-00 b-00", "b-00"},
		"some sampled":       {"a-00 b-01 b-01 c-01 d-03", "b-01 c-01 d-03"},
		"flags with letters": {"a-0a b-0b", "b-0b"},
	} {
		var b batch
		for traceparent := range strings.FieldsSeq(c.calls) {
			b.items = append(b.items, item{call: &call{traceparent: traceparent}})
		}
		if got := strings.Join(b.traces(), " "); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestCanceledEventStreamLeavesTheNodeHealthy(t *testing.T) {
	c := offlineClient(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	node := c.dir.all()[0]
	if _, err := (&eventStream{c: c}).follow(ctx, node); !node.healthy() {
		t.Errorf("the node counts as unhealthy after %v", err)
	}
}

// offlineClient returns a client that knows one node with one shard, but can't reach it.
func offlineClient(t testing.TB) *Client {
	transport := transportFunc(func(*http.Request) (*http.Response, error) { return nil, io.ErrUnexpectedEOF })
	c, err := New([]string{"http://n1:8101"}, WithHTTPClient(&http.Client{Transport: transport}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	n1 := "n1"
	if err := c.dir.update(&api.Cluster{
		NodeID: n1, SlotMap: api.EvenSlotMap(1),
		Nodes:  []api.ClusterNode{{ID: n1, HTTP: "http://n1:8101"}},
		Shards: []api.ShardStatus{{ID: 1, Leader: &n1, Term: 1}},
	}, "n1"); err != nil {
		t.Fatal(err)
	}
	return c
}

type transportFunc func(*http.Request) (*http.Response, error)

func (f transportFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func TestTheCacheAlwaysHasRoomForANamedPolicy(t *testing.T) {
	cache := &offlineClient(t).policies
	learn := func(name string) bool {
		return cache.learn([]wire.SetInfo{{Policy: name, Revision: 1, Limits: make([]wire.LimitInfo, 1)}})
	}
	testutil.Equal(t, "it keeps inline limits", learn("inline:a=1/1s/1"), false)
	for i := range maxPolicies {
		learn(fmt.Sprint("deleted-", i))
	}
	learn("api")
	testutil.Equal(t, "it knows the last policy", cache.get("api") != nil, true)
	testutil.Equal(t, "size", len(cache.byName), maxPolicies)
}

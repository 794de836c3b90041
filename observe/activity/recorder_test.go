package activity

import (
	"slices"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

func TestMetricsDoNotRetainTheReply(t *testing.T) {
	p, errs := policydoc.Parse([]byte("limits: [{rate: 1, per: 1s}]"), "web")
	if errs != nil {
		t.Fatal(errs)
	}
	var b wire.Batch
	b.AddPolicy("web")
	b.Add(wire.Op{Kind: wire.Take, Cost: 1, Key: "a"})
	b.Add(wire.Op{Kind: wire.Take, Cost: 1, Key: "b"})
	reply := wire.BeginReply(nil, 2, api.Commit{})
	reply = wire.AppendResult(reply, &wire.Result{Status: wire.StatusAllowed, Limits: []wire.LimitValues{{}}})
	reply = wire.AppendResult(reply, &wire.Result{Status: wire.StatusError, Code: api.Overloaded})
	reply = wire.FinishReply(reply, 0, [][]byte{policy.Resolve(&p).Encoded})

	registry := prometheus.NewRegistry()
	NewRecorder(Config{Registerer: registry}).Answered(api.Caller{}, &b, reply, time.Now())
	clear(reply)

	families, err := registry.Gather()
	testutil.Must(t, err)
	labels := map[string]string{}
	for _, f := range families {
		for _, l := range f.Metric[0].Label {
			labels[l.GetName()] = l.GetValue()
		}
	}
	testutil.Equal(t, "policy", labels["policy"], "web")
	testutil.Equal(t, "code", labels["code"], string(api.Overloaded))
}

func TestTakesFromMemoryAreRankedWithoutAllocations(t *testing.T) {
	p, errs := policydoc.Parse([]byte("limits: [{rate: 1, per: 1s}]"), "web")
	if errs != nil {
		t.Fatal(errs)
	}
	var b wire.Batch
	b.AddPolicy("web")
	b.Add(wire.Op{Kind: wire.Take, Cost: 3, Key: "203.0.113.7"})
	b.Add(wire.Op{Kind: wire.Take, Cost: 3, Key: "2001:db8::/64"})
	replyFrom := func(source wire.Source) []byte {
		set := policy.Resolve(&p).ForReply()
		set.Source = source
		reply := wire.BeginReply(nil, 2, api.Commit{})
		for _, status := range []wire.Status{wire.StatusAllowed, wire.StatusDenied} {
			reply = wire.AppendResult(reply, &wire.Result{Status: status, Limits: []wire.LimitValues{{}}})
		}
		return wire.FinishReply(reply, 0, [][]byte{wire.AppendReplySet(nil, set)})
	}
	// The fewest, because the pool of decoders may drop some.
	record := func(source wire.Source) (allocations float64, keys []api.TopKey) {
		r, reply := NewRecorder(Config{Elapsed: func() time.Duration { return 0 }}), replyFrom(source)
		var runs []float64
		for range 50 {
			runs = append(runs, testing.AllocsPerRun(1, func() { r.Answered(api.Caller{}, &b, reply, time.Now()) }))
		}
		return slices.Min(runs), r.top.read(0, api.TopTaken, anyPolicy).Keys
	}
	withoutRanking, keys := record(wire.FromStore)
	testutil.Equal(t, "the keys that the leader counts instead", len(keys), 0)
	for _, source := range []wire.Source{wire.FromLease, wire.FromSoft, wire.FromLocal, wire.FromOpen} {
		allocations, keys := record(source)
		testutil.Equal(t, "the allocations with the source "+source.String(), allocations, withoutRanking)
		if want := []api.TopKey{{Policy: "web", Key: "203.0.113.7", Taken: 300}}; !slices.Equal(keys, want) {
			t.Errorf("with the source %s, the keys are %+v, want %+v", source, keys, want)
		}
	}
}

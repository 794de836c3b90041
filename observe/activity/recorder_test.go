package activity

import (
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

package audit

import (
	"context"
	"log/slog"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

type fixedResults []adapter.Result

func (r fixedResults) Decide(context.Context, adapter.Identity, []adapter.Request) []adapter.Result {
	return r
}

type ann struct{ adapter.Identity }

func (ann) Caller() api.Caller { return api.Caller{Token: "ann"} }

func (ann) RemoteAddress() string { return "192.0.2.1" }

func TestTheResetsOfAnAdapterAreLogged(t *testing.T) {
	request := func(kind wire.Kind, key string) adapter.Request {
		return adapter.Request{Policy: wire.RedisPolicy + " 1 1 1", Op: wire.Op{Kind: kind, Key: key}}
	}
	var out strings.Builder
	store := NewLog(&out, nil, slog.Default()).WatchResets(fixedResults{
		{}, {}, {Err: api.NewProblem(api.Forbidden, "no")}, {Err: api.NewProblem(api.NotLeader, "elsewhere")},
		{Err: api.NewProblem(api.OutcomeUnknown, "lost")},
	})
	store.Decide(t.Context(), ann{}, []adapter.Request{
		request(wire.Peek, "a"), request(wire.Reset, "b"), request(wire.Reset, "c"), request(wire.Reset, "d"),
		request(wire.Reset, "e"),
	})
	testutil.Equal(t, "lines", strings.Count(out.String(), "\n"), 2)
	begin := `"by":"ann","address":"192.0.2.1","action":"reset","policy":"` + wire.RedisPolicy + `",`
	testutil.Contains(t, "the log", out.String(), begin+`"key":"b","result":"done"}`)
	testutil.Contains(t, "the log", out.String(), begin+`"key":"e","result":"unknown","error":"lost"}`)
}

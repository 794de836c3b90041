package policy_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

const minute = api.Duration(time.Minute)

func mustParse(t *testing.T, doc string) *api.Policy {
	t.Helper()
	p, errs := policydoc.Parse([]byte(doc), "")
	if len(errs) > 0 {
		t.Fatal(errs)
	}
	return &p
}

func TestResolveTurnsModesIntoNumbers(t *testing.T) {
	const limits = "name: a\nlimits: [{rate: 5, per: 1m}]\n"
	type numbers struct {
		mode              wire.Mode
		unavailable       wire.Fallback
		ttl, sync, atMost int64
		promoted          bool
	}
	for doc, want := range map[string]numbers{
		limits: {},
		limits + "mode: leased\non_unavailable: open": {
			mode: wire.ModeLeased, ttl: 5000, unavailable: wire.FailOpen,
		},
		limits + "mode: soft\nsync_interval: 250ms\non_unavailable: local\non_unavailable_for: 1m": {
			mode: wire.ModeSoft, sync: 250, unavailable: wire.FailLocal, atMost: 60000,
		},
		limits + "mode: auto\nlease_ttl: 2s\nhot_keys: [x]": {promoted: true},
	} {
		s := policy.Resolve(mustParse(t, doc))
		got := numbers{s.Mode, s.OnUnavailable, s.LeaseTTLMS, s.SyncIntervalMS, s.UnavailableForMS, s.Promoted != nil}
		if got != want {
			t.Errorf("%s\ngot  %+v\nwant %+v", doc, got, want)
		}
		if want.promoted {
			testutil.Equal(t, "the mode of hot keys", s.Promoted.Mode, wire.ModeLeased)
			testutil.Equal(t, "their leases' TTL", s.Promoted.LeaseTTLMS, 2000)
			testutil.Equal(t, "the listed keys", fmt.Sprint(s.HotKeys), "map[x:true]")
		}
	}
}

func TestOverridesWithConcurrencyLimitsIgnoreTheMode(t *testing.T) {
	for _, mode := range []string{"leased", "soft", "auto"} {
		p := mustParse(t, "name: a\nlimits: [{rate: 5, per: 1m}]\non_unavailable: open\nmode: "+mode)
		p.Limits = []api.Limit{{Name: "c", Algorithm: api.AlgorithmConcurrency, Max: 3}}
		s := policy.Resolve(p)
		if s.Mode != wire.ModeStrict || s.OnUnavailable != wire.FailClosed || s.Promoted != nil {
			t.Errorf("%s: got %+v, want strict and closed", mode, s.LimitSet)
		}
		p.Limits = []api.Limit{{Name: "d", Algorithm: api.AlgorithmTokenBucket, Rate: 1, Per: minute, Burst: 1}}
		s = policy.Resolve(p)
		if s.OnUnavailable != wire.FailOpen {
			t.Errorf("%s: an override lost on_unavailable: %+v", mode, s.LimitSet)
		}
	}
}

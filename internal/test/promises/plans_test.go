package promises

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestSpentTokensStaySpentAcrossPlansInEveryMode(t *testing.T) {
	for mode, source := range map[string]string{
		"strict": api.SourceStore, "leased": api.SourceLease, "soft": api.SourceSoft, "auto, hot_keys: [k]": api.SourceLease,
	} {
		synctest.Test(t, func(t *testing.T) {
			doc := "{name: p, limits: [{algorithm: fixed_window, rate: 100, per: month, keep: 1}], mode: " + mode +
				", plans: {free: [], pro: [{rate: %d}]}}"
			c := rltest.New(t, fmt.Sprintf(doc, 300), rltest.Running()).Client()
			sources := map[string]bool{}
			wantAllowed := func(when string, want int) {
				time.Sleep(time.Minute) // of the bubble; leases end, and soft buckets sync
				allowed := 0
				for range want + 20 {
					d, err := c.Take(t.Context(), "p", "k", 1)
					testutil.Must(t, err)
					if sources[d.Source] = true; d.Allowed {
						allowed++
					}
					synctest.Wait()
				}
				testutil.Equal(t, mode+", "+when, allowed, want)
			}
			wantAllowed("without a plan", 100)
			testutil.Must(t, c.SetPlan(t.Context(), "p", "k", "pro", 0))
			clear(sources)
			wantAllowed("on pro", 200)
			testutil.Equal(t, "a take from "+source, sources[source], true)
			testutil.Must(t, c.SetPlan(t.Context(), "p", "k", "free", 0))
			wantAllowed("on free", 0)
			testutil.Must(t, c.SetPlan(t.Context(), "p", "k", "pro", 17))
			wantAllowed("on pro again, with another billing day", 0)
			_, err := c.PutPolicyYAML(t.Context(), "p", fmt.Appendf(nil, doc, 350))
			testutil.Must(t, err)
			wantAllowed("after an edit of pro", 50)
			list, err := c.Usage(t.Context(), api.UsageQuery{Policy: "p", Window: "all"})
			testutil.Must(t, err)
			for _, row := range list.Usage {
				testutil.Equal(t, mode+", included", row.Included, row.Used)
			}
		})
	}
}

func TestAnOverrideWithoutAllowanceInheritsCredits(t *testing.T) {
	c := rltest.New(t, "{name: p, limits: [{algorithm: fixed_window, rate: 9, per: month, credits: true}]}").Client()
	limits := []api.Limit{{Algorithm: api.AlgorithmFixedWindow, Per: api.Month}}
	_, err := c.PutOverride(t.Context(), "p", api.Override{Key: "one", Limits: limits})
	testutil.Must(t, err)
	_, err = c.EditOverrides(t.Context(), "p", api.OverrideEdit{Put: []api.Override{{Key: "many", Limits: limits}}})
	testutil.Must(t, err)
	for _, key := range []string{"one", "many"} {
		x, err := c.Explain(t.Context(), "p", key, 1)
		testutil.Must(t, err)
		if x.Source != api.SourceStore || x.Limit != 0 || x.Credits == nil {
			t.Errorf("%s: got %+v, want a limit of 0 with credits", key, x.State)
		}
	}
}

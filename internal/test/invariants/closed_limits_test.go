package invariants

import (
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestAPlanWithRate0IsRefusedWhereItCannotWork(t *testing.T) {
	closed := object{"text": []object{{"name": "burst", "rate": 0}}}
	for reason, fields := range map[string][]any{
		"local bucket":    {"plans", closed, "on_unavailable", "local"},
		"it has no burst": {"plans", object{"text": []object{{"name": "burst", "rate": 0, "burst": 5}}}},
	} {
		_, problem := try[any](newStore(t, 5), "PUT /v1/policies/p", with(limits(burst(10)), fields...))
		if !strings.Contains(asJSON(problem), reason) {
			t.Errorf("got %s, want a problem with %q", asJSON(problem), reason)
		}
	}
}

func TestAPlanWithRate0DeniesOnlyWhatCostsOfThatLimit(t *testing.T) {
	text, image := object{"images": 0}, object{"images": 1}
	for _, policy := range []object{{}, {"mode": "leased"}, {"mode": "soft"}, {"block_for": []string{"1h"}}} {
		for _, images := range []object{
			{"algorithm": "fixed_window", "keep": 3, "warn_at": "80%"}, {"algorithm": "sliding_window"}, {"burst": 20}, {},
			{"algorithm": "first_use_window"},
		} {
			cases{asJSON(policy) + asJSON(images): func(a account) {
				doc := with(policy, "limits", []object{with(images, "name", "images", "rate", 10, "per", "1h"), bill(1000)})
				a.putPolicy(doc, "plans", object{"text": []object{{"name": "images", "rate": 0}}})
				stored := call[object](a.store, "GET /v1/policies/p", nil)
				a.putPolicy(stored)
				a.take(5, "costs", object{"images": 4})
				a.override("plan", "text")

				for _, denied := range [][]any{{"costs", image}, {}, {"costs", image, "max_wait_ms", 600_000}} {
					if d := a.decide(30, denied...); d.Allowed || d.RetryAfterMS == 0 || d.Limit != 0 {
						a.t.Errorf("a take with %s got %s", asJSON(denied), asJSON(d))
					}
				}
				testutil.Equal(a.t, "what a text leaves", a.decide(95, "costs", text).Remaining, 900)
				a.reserve(10, "costs", text)

				testutil.Equal(a.t, "the warnings", len(a.warnings), 0)

				a.removeOverride()
				state := call[api.PeekResponse](a.store, "POST /v1/peek", a.request())
				testutil.Equal(a.t, "the images used before", state.Limits[0].Limit-state.Limits[0].Remaining >= 4, true)
			}}.run(t)
		}
	}
}

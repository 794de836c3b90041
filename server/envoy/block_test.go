package envoy

import (
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

const chargeOnlyIfAllowed = "STOP_CACHE_KEY_INCREMENT_WHEN_OVERLIMIT"

func TestBlocksAndActionsApplyToRulesWithAPolicy(t *testing.T) {
	for _, setting := range []string{"false", "true"} {
		t.Run(chargeOnlyIfAllowed+"="+setting, func(t *testing.T) {
			f := start(t, "{key: user, policy: login}", vars{chargeOnlyIfAllowed: setting})
			wantReset := func(want time.Duration) {
				t.Helper()
				resp, err := f.ask("user=ann")
				testutil.Must(t, err)
				testutil.Equal(t, "the time until the reset", resp.Statuses[0].DurationUntilReset.AsDuration(), want)
			}
			f.wantResponse("user=ann", "OK 0/1")
			wantReset(2 * time.Hour)
			f.Advance(time.Hour)
			f.wantResponse("user=ann", "OVER_LIMIT !0/0")
			wantReset(time.Hour)
			f.Advance(time.Hour)
			f.wantResponse("user=ann", "OK 0/1")

			for key, action := range map[string]string{"ann": api.ActionAllow, "bob": api.ActionDeny} {
				_, err := f.Client().PutOverride(t.Context(), "login", api.Override{Key: key, Action: action})
				testutil.Must(t, err)
			}
			f.wantResponse("user=ann,+9", "OK 1/1")
			f.wantResponse("user=bob", "OVER_LIMIT !0/0")
		})
	}
}

// Both descriptors pass their peeks, and the second take of the plan is then denied.
func TestADeniedRequestGetsBackWhatAShadowedTakeWasCharged(t *testing.T) {
	f := start(t, "{key: a, policy: mixed}, {key: b, policy: plan}", vars{chargeOnlyIfAllowed: "true"})
	f.wantResponse("a=k", "OK 4/5")
	f.wantResponse("a=k", "OK 3/5")
	f.wantResponse("a=k b=k,+2 b=k", "OVER_LIMIT 2/5 0/2 !0/2")
	f.wantResponse("a=k", "OK 2/5")
}

package dashboard

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
)

func TestTheActionFormIsPrefilledWithTheLastDay(t *testing.T) {
	expiringIn := func(d time.Duration) *api.Override {
		return &api.Override{Action: api.ActionDeny, ExpiresInMS: d.Milliseconds()}
	}
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(12 * time.Hour) // moves the fake clock to noon on 2000-01-01
		for _, tt := range []struct {
			name     string
			override *api.Override
			want     string
		}{
			{"no override", nil, "2000-01-08"},
			{"another kind", &api.Override{Plan: "pro", ExpiresInMS: 1}, "2000-01-08"},
			{"never expires", expiringIn(0), ""},
			{"about to expire", expiringIn(time.Second), "2000-01-01"},
			{"expires at midnight", expiringIn(12 * time.Hour), "2000-01-01"},
			{"expires after midnight", expiringIn(13 * time.Hour), "2000-01-02"},
		} {
			b := bucket{Explanation: api.Explanation{Override: tt.override}}
			if got := b.LastDay(api.KindAction); got != tt.want {
				t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
			}
		}
	})
}

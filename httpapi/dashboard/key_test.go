package dashboard

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
)

func TestTheOverrideFormIsPrefilledWithTheLastDay(t *testing.T) {
	expiringIn := func(d time.Duration) *api.Override { return &api.Override{ExpiresInMS: d.Milliseconds()} }
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(12 * time.Hour) // moves the fake clock to noon on 2000-01-01
		for _, tt := range []struct {
			name     string
			override *api.Override
			want     string
		}{
			{"no override", nil, "2000-01-08"},
			{"never expires", &api.Override{}, ""},
			{"about to expire", expiringIn(time.Second), "2000-01-01"},
			{"expires at midnight", expiringIn(12 * time.Hour), "2000-01-01"},
			{"expires after midnight", expiringIn(13 * time.Hour), "2000-01-02"},
		} {
			b := bucket{Explanation: api.Explanation{Override: tt.override}}
			if got := b.LastDay(); got != tt.want {
				t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
			}
		}
	})
}

package client_test

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestTheWarningsOfAPolicyAreLoggedOnceAMinute(t *testing.T) {
	store := rltest.New(t, "{name: a, limits: [{rate: 1, per: 1s}]}\n---\n{name: b, limits: [{rate: 1, per: 1s}]}")
	var log strings.Builder
	c := store.Client(client.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
	ban := func(policy, key string, wantLines int) {
		t.Helper()
		_, err := c.Ban(t.Context(), policy, key)
		testutil.Must(t, err)
		testutil.Equal(t, "lines after the ban of "+key, strings.Count(log.String(), "\n"), wantLines)
	}
	ban("a", "192.0.2.7", 0)
	ban("a", "2001:db8::1", 1)
	testutil.Contains(t, "the log", log.String(), "policy=a", "network 2001:db8::/64")
	ban("a", "2001:db8::2", 1)
	ban("b", "2001:db8::3", 2)
	store.Advance(time.Minute)
	ban("a", "2001:db8::4", 3)
}

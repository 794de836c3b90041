package client_test

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestTheWarningsOfAPolicyAreLoggedOnceAMinute(t *testing.T) {
	const rest = "limits: [{rate: 1, per: 1s}], check: {key: [header:X-User, address]}}"
	store := rltest.New(t, "{name: a, "+rest+"\n---\n{name: b, "+rest)
	var log strings.Builder
	c := store.Client(client.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
	ban := func(policy, key string, wantLines int) {
		t.Helper()
		_, err := c.Ban(t.Context(), policy, key)
		testutil.Must(t, err)
		testutil.Equal(t, "lines after the ban of "+key, strings.Count(log.String(), "\n"), wantLines)
	}
	ban("a", "ann", 0)
	ban("a", "192.0.2.1", 1)
	testutil.Contains(t, "the log", log.String(), "policy=a", "the header X-User")
	ban("a", "192.0.2.2", 1)
	ban("b", "192.0.2.3", 2)
	store.Advance(time.Minute)
	ban("a", "192.0.2.4", 3)
}

func TestAHarmfulEditNeedsForce(t *testing.T) {
	c := rltest.New(t, "{name: a, limits: [{rate: 1, per: 1s}]}").Client()
	if _, err := c.Ban(t.Context(), "a", "2001:db8::1"); !errors.Is(err, client.ErrNeedsForce) {
		t.Errorf("got %v, want ErrNeedsForce", err)
	}
	_, err := c.Ban(t.Context(), "a", "2001:db8::1", client.Force())
	testutil.Must(t, err)
}

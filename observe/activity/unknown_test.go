package activity

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

func TestInventedPoliciesAreBoundedAndDoNotHideABusyOne(t *testing.T) {
	var now time.Duration
	var log strings.Builder
	r := NewRecorder(Config{
		LimitSet: func(string) (*policy.Set, bool) { return nil, false },
		Elapsed:  func() time.Duration { return now },
	})
	r.LogTo(slog.New(slog.NewTextHandler(&log, nil)))
	take := func(name string) {
		var b wire.Batch
		b.AddPolicy(name)
		b.Add(wire.Op{Kind: wire.Take, Cost: 1, Key: "k"})
		r.Failed(api.Caller{}, &b, api.NewProblem(api.UnknownPolicy, "no"))
	}
	take("checkout")
	take(api.Anonymous("checkout"))
	for i := range 5000 {
		take(fmt.Sprint(i, "\x1b", strings.Repeat("x", 1000)))
	}
	testutil.Equal(t, "names in memory", len(r.unknown.byName), maxUnknown)
	testutil.Equal(t, "lines in the log", strings.Count(log.String(), "\n"), maxUnknownShown)
	testutil.Equal(t, "lines about checkout", strings.Count(log.String(), "policy=checkout"), 1)
	warning := r.Warnings()[0]
	if !strings.Contains(warning, `"checkout"`) || strings.Contains(warning, "\x1b") || len(warning) > 2000 {
		t.Errorf("the warning is %q", warning)
	}
	now += unknownFor
	testutil.Equal(t, "warnings after the takes have ended", len(r.Warnings()), 0)
}

package promises

import (
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// requests has one request for each row of the table in "Modes". It returns who decided.
var requests = map[string]func(*world) (source string, err error){
	"take":                    takeWith(),
	"take with `overdraw`":    takeWith(client.Overdraw()),
	"take with `max_wait_ms`": takeWith(client.MaxWait(time.Second)),
	"take with `request_id`":  takeWith(client.RequestID("r")),
	"take with a [`disposable:` id](http-api.md#exactly-once), as Node.js and Python send": takeWith(
		client.RequestID(api.DisposableID + "r")),
	"take with `costs`":              takeWith(client.Costs(map[string]int64{"a": 2})),
	"take with [`also`](budgets.md)": takeWith(client.Also("p", "{k}team")),
	"atomic batch": func(w *world) (string, error) {
		results, err := w.c.TakeBatch(w.t.Context(), []client.Request{{Policy: "p", Key: "k"}}, client.Atomic())
		testutil.Must(w.t, err)
		return results[0].Source, results[0].Err
	},
	"peek": func(w *world) (string, error) { return w.peek("k").Source, nil },
	"refund": func(w *world) (string, error) {
		d := w.take("k", 1)
		w.SetOutage(rltest.NoLeader) // so only memory can
		return d.Source, w.c.Refund(w.t.Context(), d)
	},
	"reservation": func(w *world) (string, error) {
		r, err := w.c.Reserve(w.t.Context(), "p", "k", 1)
		testutil.Must(w.t, err)
		_, err = r.Cancel(w.t.Context())
		return r.Source, err
	},
	"reset, unblock": func(w *world) (string, error) {
		testutil.Must(w.t, w.c.Unblock(w.t.Context(), "p", "k"))
		err := w.c.Reset(w.t.Context(), "p", "k")
		testutil.Equal(w.t, "tokens in the store", w.peek("k").Remaining, 1000)
		return api.SourceStore, err
	},
}

func takeWith(opts ...client.TakeOption) func(*world) (string, error) {
	return func(w *world) (string, error) { return w.take("k", 1, opts...).Source, nil }
}

func TestTheTableOfModesSaysWhoDecides(t *testing.T) {
	page, err := os.ReadFile("../../../docs/modes.md")
	testutil.Must(t, err)
	_, table, _ := strings.Cut(string(page), "| Decision source |\n")
	table, _, _ = strings.Cut(table, "\n\n")
	rows := strings.Split(table, "\n")[1:]
	testutil.Equal(t, "rows", len(rows), len(requests))
	for mode, memory := range map[string]string{api.ModeLeased: api.SourceLease, api.ModeSoft: api.SourceSoft} {
		for _, row := range rows {
			cells := strings.Split(strings.Trim(row, "| "), " | ")
			want := api.SourceStore
			if strings.HasPrefix(cells[len(cells)-1], "memory") {
				want = memory
			}
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.setPolicy(api.Policy{Mode: mode, Limits: []api.Limit{limit(bucket, 1000, time.Hour)}})
				for range 20 {
					w.mustPass("k", 1)
				}
				source, err := requests[cells[0]](w)
				testutil.Must(t, err)
				testutil.Equal(t, cells[0]+" in mode "+mode, source, want)
			})
		}
	}
}

func TestAnOverdrawHasTheSameEffectInEveryMode(t *testing.T) {
	for _, mode := range []string{api.ModeStrict, api.ModeLeased, api.ModeSoft} {
		for _, opt := range []client.TakeOption{client.MaxWait(0), client.RequestID("r")} {
			for _, cost := range []int64{200, 500} { // the burst, and more
				synctest.Test(t, func(t *testing.T) {
					w := newWorld(t)
					w.setPolicy(api.Policy{Mode: mode, Limits: []api.Limit{limit(bucket, 200, 200*time.Hour)}})
					for range 10 {
						w.mustPass("k", 1)
					}
					w.take("k", cost, client.Overdraw(), opt)
					debt := min(10+cost-200, 200)
					testutil.Equal(t, mode+": the wait", w.take("k", 1).RetryAfter, time.Duration(debt+1)*time.Hour)
				})
			}
		}
	}
}

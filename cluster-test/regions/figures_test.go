//go:build check

package regions

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/rlstore/rlstore/cluster-test/process"
)

var figures = flag.Bool("figures", false, "measure the figures of bench/README.md, which takes up to a minute")

const (
	sharedRate  = 100 // per second, for all regions together
	quotaWindow = 10 * time.Second
)

// TestFigures prints what depends on speed. It fails only if a take does.
func TestFigures(t *testing.T) {
	if !*figures {
		t.Skip("make regions runs this")
	}
	w := startWorld(t, map[string]string{
		"roomy":  "mode: leased\n" + bucketLimit(10_000),
		"bucket": "mode: leased\n" + bucketLimit(sharedRate),
		"quota":  "mode: leased\n" + quotaLimit(sharedRate*int(quotaWindow.Seconds()), quotaWindow.String()),
		"strict": bucketLimit(10_000),
	})
	measureLocalAnswers(t, w.regions[0].edges[0])
	for _, callers := range []int{1, 20, 200} {
		measureStrictTakes(t, w.regions[0].edges[0], callers)
	}
	measureWaste(t, w)
}

func measureLocalAnswers(t *testing.T, edge *process.Node) {
	tr := traffic{maxOpen: 256}
	start := time.Now()
	ctx, cancel := context.WithTimeout(t.Context(), 11*time.Second)
	defer cancel()
	tr.send(ctx, edge, "roomy", 200)
	tr.finish(t)

	// A take that waits for the end of a renewal also has the source "lease", so only the time can tell.
	local := func(a answer) bool { return a.leased() && a.latency() < roundTrip/8 }
	first := sentIn(tr.answers, start, time.Second)
	rest := sentIn(tr.answers, start.Add(time.Second), 10*time.Second)
	fmt.Printf("200 takes/s on one key, answered from a lease within %v: %s in the first second, %s in the next ten\n",
		roundTrip/8, percent(len(filter(first, local)), len(first)), percent(len(filter(rest, local)), len(rest)))
}

func measureStrictTakes(t *testing.T, edge *process.Node, callers int) {
	var tr traffic
	end := time.Now().Add(2 * time.Second)
	for i := range callers {
		tr.senders.Go(func() {
			for time.Now().Before(end) {
				time.Sleep(rand.N(roundTrip)) // or all callers would fall into step, and share one batch
				tr.record(take(edge, "strict", fmt.Sprint("caller:", i)))
			}
		})
	}
	tr.finish(t)

	var trips []float64
	for _, a := range tr.answers {
		trips = append(trips, float64(a.latency())/float64(roundTrip))
	}
	slices.Sort(trips)
	fmt.Printf("strict takes, %d at a time, in round trips: median %.2f, 99th percentile %.2f\n",
		callers, trips[len(trips)/2], trips[len(trips)*99/100])
}

// measureWaste asks for twice the limit. The busy region changes when half of the second window's quota is used.
func measureWaste(t *testing.T, w *world) {
	start := time.Now().Truncate(quotaWindow).Add(quotaWindow)
	change := start.Add(quotaWindow + quotaWindow/4)
	tr := traffic{maxOpen: 256}
	sendUntil := func(end time.Time, shares ...float64) {
		ctx, cancel := context.WithDeadline(t.Context(), end)
		defer cancel()
		for i, share := range shares {
			for _, e := range w.regions[i].edges {
				perEdge := 2 * sharedRate * share / float64(len(w.regions[i].edges))
				tr.send(ctx, e, "bucket", perEdge)
				tr.send(ctx, e, "quota", perEdge)
			}
		}
		<-ctx.Done()
	}
	time.Sleep(time.Until(start))
	sendUntil(change, 0.80, 0.15, 0.05)
	sendUntil(change.Add(10*time.Second), 0.05, 0.15, 0.80)
	tr.finish(t)

	admitted := func(policy string, from time.Time, d time.Duration) string {
		return percent(len(filter(sentIn(tr.of(policy), from, d), answer.allowed)), sharedRate*int(d.Seconds()))
	}
	const half = 5 * time.Second
	fmt.Println("share of the limit admitted, with twice the demand split 80:15:5")
	fmt.Printf("  token bucket: %s; after the busy region changes, %s in the first 5s and %s in the next\n",
		admitted("bucket", change.Add(-2*half), 2*half), // the first burst is gone by then
		admitted("bucket", change, half), admitted("bucket", change.Add(half), half))
	fmt.Printf("  calendar quota: %s; in the window in which the busy region changes, %s\n",
		admitted("quota", start, quotaWindow), admitted("quota", start.Add(quotaWindow), quotaWindow))
}

// finish waits for all answers, and fails the test if some are errors.
func (tr *traffic) finish(t *testing.T) {
	t.Helper()
	tr.senders.Wait()
	if failed := filter(tr.answers, func(a answer) bool { return a.err != nil }); len(failed) > 0 {
		t.Errorf("%d of %d takes failed, the first with: %v", len(failed), len(tr.answers), failed[0].err)
	}
}

func sentIn(answers []answer, from time.Time, d time.Duration) []answer {
	return filter(answers, func(a answer) bool { return !a.sent.Before(from) && a.sent.Sub(from) < d })
}

func percent(part, whole int) string { return fmt.Sprintf("%.1f%%", 100*float64(part)/float64(whole)) }

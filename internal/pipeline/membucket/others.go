package membucket

import (
	"slices"
	"time"

	"github.com/rlstore/rlstore/internal/wire"
)

// others estimates what other processes spend of a soft key, from how the cluster's level falls between two syncs. It
// underestimates rather than guesses, so a process that is alone never sees any.
//
// For example, this process reports 4 tokens, and the level has fallen by 40. It then expects the others to spend 9 for
// each of its own. If 60 are left, it syncs again after 2.
type others struct {
	last        *BucketState // the answer to the last sync; nil if this process's own part since then is unknown
	own, theirs float64      // tokens in the recent syncs' time, fading
	alone       bool         // the last answer has shown no others, nor have the recent ones
	calm        bool         // by the last answer, tokens won't soon run out
	shortUntil  instant      // the cluster has recently been almost out of tokens
}

const (
	// fading is how much of the estimate is left after a sync.
	fading = 7.0 / 8
	// maxRatio keeps a process that has had bad luck from starving.
	maxRatio = 64
	// overshoot raises the estimate if a window has run out, because its answers hide by how much.
	overshoot = 4
)

// ratio returns how many tokens the others spend for each of this process.
func (o *others) ratio() float64 { return min(max(0, o.theirs)/(o.own+1), maxRatio) }

// compete reports whether several processes want more than there is.
func (o *others) compete(now instant) bool { return now < o.shortUntil && o.ratio() >= 0.25 }

// observe learns from the answer to a sync that has reported some tokens. The cluster is short of tokens if the others
// will have spent them soon.
func (o *others) observe(now instant, state *BucketState, reported int64, soon time.Duration) {
	last := o.last
	o.last, o.alone = state, false
	if last == nil || !slices.Equal(last.Set.Limits, state.Set.Limits) {
		return
	}
	elapsed := time.Duration(state.Commit.TimeNS - last.Commit.TimeNS)
	seen := max(0, spentBetween(last, state, elapsed)-reported)
	o.alone = seen == 0 && o.theirs < 1
	if isFixedWindow(&state.Set.Limits[state.Binding]) {
		soon = min(soon, capped(wire.SpanOfMicros(state.Values[state.Binding].ResetAfterUS))/2)
	}
	wasCalm := o.calm // one large take is no flood
	o.calm = state.available() > scale(seen, soon, max(elapsed, syncPause/8))
	if state.available() == 0 { // a lasting flood will empty the next window, too
		o.shortUntil = now.add(2 * max(time.Second, min(fillTime(state.Set), time.Minute)))
	} else if !o.calm && !wasCalm {
		o.shortUntil = max(o.shortUntil, now.add(2*max(time.Second, reportInterval(state.Set))))
	}
	own, theirs := float64(reported), float64(seen)
	if seen > 0 && state.available() == 0 && isWindow(&state.Set.Limits[state.Binding]) {
		theirs = max(theirs, overshoot*o.ratio()*own)
	}
	if own+theirs > 0 {
		o.own, o.theirs = fading*(o.own+own), fading*(o.theirs+theirs)
	}
}

// excludeOwn follows an operation of this process that the cluster has decided.
func (o *others) excludeOwn(op *wire.Op, res *wire.Result) {
	switch {
	case op.Kind == wire.Peek:
	case op.Kind != wire.Take:
		o.last = nil
	case res.Status == wire.StatusAllowed || op.Overdraw:
		o.own += float64(highestCost(op))
		o.theirs -= float64(highestCost(op))
	}
}

// spentBetween returns how many tokens the cluster has charged at least between two answers. It goes by the limit with
// the fewest tokens, because a quota also falls by all that others report after an outage.
func spentBetween(first, second *BucketState, elapsed time.Duration) int64 {
	const start, rounding = instant(1), 2 * time.Microsecond
	hasFewest := func(v wire.LimitValues) bool { return v.Remaining == second.available() }
	i := max(0, slices.IndexFunc(second.Values, hasFewest))
	l := &first.Set.Limits[i]
	var before, after level
	before.setTo(l, start, first.Values[i])
	before.advance(l, start, start.add(min(max(0, elapsed-rounding), l.Window())))
	after.setTo(l, start, second.Values[i])
	if isWindow(l) { // its answers don't show the size of a debt
		after.tokens = max(0, after.tokens)
	}
	return before.tokens - after.tokens
}

package bucketcmd

import (
	"context"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/util/safetext"
)

// apiState converts a state so that it prints the same JSON as the API.
func apiState(s client.State) api.State {
	out := api.State{
		Policy: s.Policy, Key: s.Key, Limit: s.Limit, Remaining: s.Remaining, Unit: s.Unit,
		RetryAfterMS: api.Millis(s.RetryAfter), ResetAfterMS: api.Millis(s.ResetAfter),
		Mode: s.Mode, Source: s.Source, PolicyRevision: s.PolicyRevision, Commit: s.Commit,
	}
	for _, l := range s.Limits {
		out.Limits = append(out.Limits, api.LimitState{
			Name: l.Name, Unit: l.Unit, Limit: l.Limit, Remaining: l.Remaining, Shadow: l.Shadow,
			RetryAfterMS: api.Millis(l.RetryAfter), ResetAfterMS: api.Millis(l.ResetAfter),
		})
	}
	if s.HasCredits {
		out.Credits = &s.Credits
	}
	for _, b := range s.Budgets {
		out.Budgets = append(out.Budgets, apiState(b))
	}
	return out
}

// addUsed completes the result of apiState for a peek.
func addUsed(out *api.State, s *client.State) {
	out.Used = &s.Used
	for i := range s.Limits {
		out.Limits[i].Used = &s.Limits[i].Used
	}
	for i := range s.Budgets {
		addUsed(&out.Budgets[i], &s.Budgets[i])
	}
}

// completeLongWaits corrects the times of s that are too long for the Go client's durations. An explanation is JSON,
// which can hold them. If there is none, they stay at 292 years.
func (o *bucketOptions) completeLongWaits(ctx context.Context, c *client.Client, s *api.State) {
	for i := range s.Budgets {
		o.completeLongWaits(ctx, c, &s.Budgets[i])
	}
	longest := api.Millis(math.MaxInt64)
	isCut := func(l api.LimitState) bool { return l.ResetAfterMS == longest }
	if s.ResetAfterMS != longest && !slices.ContainsFunc(s.Limits, isCut) {
		return
	}
	var opts []client.TakeOption
	if o.priority {
		opts = append(opts, client.Priority())
	}
	x, err := c.Explain(ctx, s.Policy, s.Key, 1, opts...) // the name says whether it is anonymous
	if err != nil {
		return
	}
	complete := func(ms *int64, exact int64) {
		if *ms == longest {
			*ms = max(longest, exact)
		}
	}
	complete(&s.RetryAfterMS, x.RetryAfterMS)
	complete(&s.ResetAfterMS, x.ResetAfterMS)
	for i := range min(len(s.Limits), len(x.Limits)) {
		complete(&s.Limits[i].RetryAfterMS, x.Limits[i].RetryAfterMS)
		complete(&s.Limits[i].ResetAfterMS, x.Limits[i].ResetAfterMS)
	}
}

// writeState describes a bucket in one line, such as "allowed  199 of 200 left, full in 10ms".
// If there are several budgets or limits, each gets another line. With verbose, it adds the policy's revision
// and the log entry.
func writeState(w io.Writer, verdict string, s api.State, verbose bool) {
	if s.Budgets != nil {
		writeBudgets(w, verdict, s, verbose)
		return
	}
	fmt.Fprint(w, verdict)
	limits, block := cutBlock(s.Limits)
	switch {
	case s.Source == api.SourceOpen: // nothing was counted
		limits = nil
	case block.Name == api.DenyLimit:
		limits = nil
		fmt.Fprint(w, "  an override denies all takes of this key")
	case s.Source == api.SourceOverride:
		limits = nil
		fmt.Fprint(w, "  an override exempts this key, so nothing is charged")
	case block.Name != "":
		format := "  blocked for %s after a denial"
		if block.Name == api.PauseLimit {
			format = "  paused for %s"
		}
		fmt.Fprintf(w, format, describe.DurationMS(block.ResetAfterMS))
		if s.RetryAfterMS > block.ResetAfterMS {
			fmt.Fprintf(w, ", retry in %s", describe.DurationMS(s.RetryAfterMS))
		}
	default:
		if waitsInVain(s) {
			s.RetryAfterMS = 0
		}
		fmt.Fprintf(w, "  %s", levelText(api.LimitState{
			Unit: s.Unit, Limit: s.Limit, Remaining: s.Remaining, Used: s.Used,
			RetryAfterMS: s.RetryAfterMS, ResetAfterMS: s.ResetAfterMS,
		}))
		if s.Credits != nil {
			fmt.Fprintf(w, "; credits: %s", describe.Amounts(creditUnit(s), *s.Credits))
		}
	}
	if verbose {
		fmt.Fprintf(w, " (policy %s, revision %d", s.Policy, s.PolicyRevision)
		if s.Commit.Index > 0 { // 0 if the take is not in the log
			fmt.Fprintf(w, ", shard %d index %d", s.Commit.Shard, s.Commit.Index)
		}
		fmt.Fprint(w, ")")
	}
	fmt.Fprintln(w)
	if len(limits) < 2 {
		return
	}
	for _, l := range limits {
		cli.WriteRow(w, "  "+l.Name, levelText(l))
	}
}

// creditUnit returns the unit of a state's credits, or "" if it can't tell. Their limit has at least that much left.
func creditUnit(s api.State) string {
	if s.Limits == nil {
		return s.Unit
	}
	units := map[string]bool{}
	var unit string
	for _, l := range s.Limits {
		if l.Remaining >= *s.Credits {
			unit, units[l.Unit] = l.Unit, true
		}
	}
	if len(units) > 1 {
		return ""
	}
	return unit
}

// writeDebts adds a line for each budget that has a debt. A peek doesn't say that, so it asks for the key's credits.
func writeDebts(ctx context.Context, w io.Writer, c *client.Client, s api.State) {
	for _, b := range budgetsOf(s) {
		if b.Credits == nil {
			continue
		}
		if list, err := c.Credits(ctx, b.Policy, b.Key); err == nil && list.Debt > 0 {
			fmt.Fprintf(w, "The debt of %q is %s. Its next credits or allowance pay that first.\n", b.Key,
				cli.UnitsOf(ctx, c, b.Policy).Credits(list.Debt))
		}
	}
}

// writeReasons adds lines for what a state can't tell: a ban looks like a deny, a closed limit like one that needs credits, and
// tokens from before a move of the billing day are neither used nor left.
func writeReasons(ctx context.Context, w io.Writer, c *client.Client, s api.State) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second) // a node also denies such keys during an outage
	defer cancel()
	for _, b := range budgetsOf(s) {
		if !mayNeedReason(b) {
			continue
		}
		x, err := c.Explain(ctx, b.Policy, b.Key, 1)
		if err != nil {
			continue
		}
		if x.Ban != nil {
			fmt.Fprintf(w, "The key %q is banned. %s\n", b.Key, liftAdvice(&x))
		} else if name := closedLimit(&x); name != "" && x.Source != api.SourceOverride {
			fmt.Fprintf(w, "The %s of %q gives limit %s the rate 0, so waiting doesn't help. "+
				"That limit doesn't deny takes that cost nothing of it.\n", closedBy(&x), b.Key, name)
		}
		for _, l := range x.Limits {
			if text := earlierUseText(&x, l); text != "" && b.Used != nil {
				fmt.Fprintf(w, "Limit %s of %q %s.\n", l.Name, b.Key, text)
			}
		}
	}
}

// mayNeedReason reports whether [writeReasons] may have something to say. It saves most takes a request.
func mayNeedReason(s api.State) bool {
	_, block := cutBlock(s.Limits)
	isPeek := s.Used != nil
	return isPeek || waitsInVain(s) || block.Name == api.DenyLimit
}

// waitsInVain reports whether a limit without an allowance denies the take. No wait brings that limit tokens.
func waitsInVain(s api.State) bool {
	limits, _ := cutBlock(s.Limits)
	denies := func(l api.LimitState) bool { return l.Limit == 0 && l.RetryAfterMS > 0 && !l.Shadow }
	return slices.ContainsFunc(limits, denies) || s.Limits == nil && s.Limit == 0 && s.RetryAfterMS > 0
}

func budgetsOf(s api.State) []api.State {
	if s.Budgets == nil {
		return []api.State{s}
	}
	return s.Budgets
}

// writeBudgets describes the tightest budget, and then each one.
func writeBudgets(w io.Writer, verdict string, s api.State, verbose bool) {
	lines := func(s api.State, verbose bool) string {
		var text strings.Builder
		s.Budgets = nil
		writeState(&text, safetext.Line(s.Policy+"="+s.Key), s, verbose)
		return text.String()
	}
	top, _, _ := strings.Cut(lines(s, false), "\n")
	fmt.Fprintf(w, "%s  %s\n", verdict, top)
	for _, b := range s.Budgets {
		for line := range strings.Lines(lines(b, verbose)) {
			fmt.Fprint(w, "  ", line)
		}
	}
}

// cutBlock separates a key's real limits from one that [api.IsStandIn]. block is zero if there is none.
func cutBlock(all []api.LimitState) (limits []api.LimitState, block api.LimitState) {
	if last := len(all) - 1; last >= 0 && api.IsStandIn(all[last].Name) {
		return all[:last], all[last]
	}
	return all, block
}

// levelText says how full a bucket is, such as "0 of 5 left, retry in 1s, full in 5s".
func levelText(l api.LimitState) string {
	text := describe.Amounts(l.Unit, l.Remaining, l.Limit) + " left"
	hasCredits := l.Remaining > l.Limit || l.Limit == 0 // then the limit is no measure of how full it is
	if hasCredits {
		text = describe.Amounts(l.Unit, l.Remaining) + " left"
	}
	if l.RetryAfterMS > 0 && !l.Shadow && l.Limit > 0 { // see waitsInVain
		text += ", retry in " + describe.DurationMS(l.RetryAfterMS)
	}
	if !hasCredits {
		text += ", full"
	}
	if l.ResetAfterMS > 0 && !hasCredits {
		text += " in " + describe.DurationMS(l.ResetAfterMS)
	}
	if l.Used != nil {
		text += ", " + describe.Amounts(l.Unit, *l.Used) + " used"
	}
	if l.Shadow {
		text += " (on trial: denies nothing)"
	}
	return text
}

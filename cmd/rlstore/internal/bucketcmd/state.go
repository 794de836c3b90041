package bucketcmd

import (
	"context"
	"fmt"
	"io"
	"math"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/describe"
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
	return out
}

// completeLongWaits corrects the times of s that are too long for the Go client's durations. An explanation is JSON,
// which can hold them. If there is none, they stay at 292 years.
func (o *bucketOptions) completeLongWaits(ctx context.Context, c *client.Client, s *api.State) {
	longest := api.Millis(math.MaxInt64)
	isCut := func(l api.LimitState) bool { return l.ResetAfterMS == longest }
	if s.ResetAfterMS != longest && !slices.ContainsFunc(s.Limits, isCut) {
		return
	}
	var opts []client.TakeOption
	if o.anonymous {
		opts = append(opts, client.Anonymous())
	}
	x, err := c.Explain(ctx, o.policy, o.key, 1, opts...)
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
// If there are several limits, each gets another line. With verbose, it adds the policy's revision
// and the log entry.
func writeState(w io.Writer, verdict string, s api.State, verbose bool) {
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
	case block.Name == api.BlockLimit:
		fmt.Fprintf(w, "  blocked for %s after a denial", describe.DurationMS(block.ResetAfterMS))
		if s.RetryAfterMS > block.ResetAfterMS {
			fmt.Fprintf(w, ", retry in %s", describe.DurationMS(s.RetryAfterMS))
		}
	default:
		fmt.Fprintf(w, "  %s", levelText(api.LimitState{
			Unit: s.Unit, Limit: s.Limit, Remaining: s.Remaining, Used: s.Used,
			RetryAfterMS: s.RetryAfterMS, ResetAfterMS: s.ResetAfterMS,
		}))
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

// cutBlock separates a key's real limits from [api.BlockLimit] or [api.DenyLimit]. block is zero if there is neither.
func cutBlock(all []api.LimitState) (limits []api.LimitState, block api.LimitState) {
	if last := len(all) - 1; last >= 0 && (all[last].Name == api.BlockLimit || all[last].Name == api.DenyLimit) {
		return all[:last], all[last]
	}
	return all, block
}

// levelText says how full a bucket is, such as "0 of 5 left, retry in 1s, full in 5s".
func levelText(l api.LimitState) string {
	text := describe.Amounts(l.Unit, l.Remaining, l.Limit) + " left"
	if l.RetryAfterMS > 0 && !l.Shadow {
		text += ", retry in " + describe.DurationMS(l.RetryAfterMS)
	}
	text += ", full"
	if l.ResetAfterMS > 0 {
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

package bucketcmd

import (
	"fmt"
	"io"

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
			Name: l.Name, Unit: l.Unit, Limit: l.Limit, Remaining: l.Remaining,
			RetryAfterMS: api.Millis(l.RetryAfter), ResetAfterMS: api.Millis(l.ResetAfter),
		})
	}
	return out
}

// writeState describes a bucket in one line, such as "allowed  199 of 200 left, full in 10ms".
// If there are several limits, each gets another line. With verbose, it adds the policy's revision
// and the log entry.
func writeState(w io.Writer, verdict string, s api.State, verbose bool) {
	fmt.Fprint(w, verdict)
	if s.Source == api.SourceOpen { // nothing was counted
		s.Limits = nil
	} else {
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
	if len(s.Limits) < 2 {
		return
	}
	for _, l := range s.Limits {
		cli.WriteRow(w, "  "+l.Name, levelText(l))
	}
}

// levelText says how full a bucket is, such as "0 of 5 left, retry in 1s, full in 5s".
func levelText(l api.LimitState) string {
	text := describe.Amounts(l.Unit, l.Remaining, l.Limit) + " left"
	if l.RetryAfterMS > 0 {
		text += ", retry in " + describe.DurationMS(l.RetryAfterMS)
	}
	text += ", full"
	if l.ResetAfterMS > 0 {
		text += " in " + describe.DurationMS(l.ResetAfterMS)
	}
	if l.Used != nil {
		text += ", " + describe.Amounts(l.Unit, *l.Used) + " used"
	}
	return text
}

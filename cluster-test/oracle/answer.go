package oracle

import (
	"bytes"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// Answer is the cluster's answer. It has the fields of the HTTP API.
type Answer struct {
	Allowed      bool
	Limit        int64
	Remaining    int64
	RetryAfterMS int64
	ResetAfterMS int64
	Limits       []api.LimitState
	WaitMS       int64
	Shadowed     bool
	Refunded     int64      // of a refund, or NotTold
	Granted      int64      // of a lease
	Hold         []byte     // id of a new reservation or permit
	Receipt      string     // of a take, as text
	Credits      int64      // the balance
	Grant        *api.Grant // that was added or voided, without its key
	Budgets      []*Answer  // of a request with several; the history has an answer for each instead
	Duplicate    bool
	Revision     uint64
	// Source says how a take was decided; "" means store. If it was spent from a lease, Commit is the place of
	// the lease.
	Source string
	// Of a commit or a cancel: the final cost, what was returned, and what was charged in addition.
	Committed int64
	Given     int64
	Charged   int64
	// Commit is nil for a reset, and can be nil for a renew, an extend or a release.
	Commit *api.Commit

	// Callers' answers don't have these.
	binding int  // index in Limits
	denied  bool // unlike a peek, which isn't allowed either
}

// NotTold stands for what a budget was refunded if the answer only has the most that any got.
const NotTold = -1

// SameGrant reports whether two answers to a change of credits are equal.
func (a *Answer) SameGrant(o *Answer) bool {
	return fmt.Sprint(a.Grant) == fmt.Sprint(o.Grant) && a.Credits == o.Credits && a.Duplicate == o.Duplicate
}

// Overflowed reports whether an overflow bucket has decided.
func (a *Answer) Overflowed() bool { return a.Source == api.SourceOverflow }

// bind copies the values of limit i to the top-level fields.
func (a *Answer) bind(i int) {
	l := &a.Limits[i]
	a.binding = i
	a.Limit, a.Remaining, a.RetryAfterMS, a.ResetAfterMS = l.Limit, l.Remaining, l.RetryAfterMS, l.ResetAfterMS
}

// AnswerOf converts a result to an answer with all limits.
func AnswerOf(res *wire.Result, reply *wire.Reply) *Answer {
	a := &Answer{
		Allowed:  res.Status == wire.StatusAllowed || res.Status == wire.StatusLeased || res.Status == wire.StatusHeld,
		Refunded: res.Refunded, Duplicate: res.Duplicate, Shadowed: res.Shadowed, WaitMS: int64(res.WaitUS+999) / 1000,
		Receipt: res.Receipt.Text(), denied: res.Status == wire.StatusDenied, Credits: res.Credits,
	}
	if res.Status == wire.StatusReset {
		return a
	}
	commit := res.Commit
	a.Commit = &commit
	switch res.Status {
	case wire.StatusSettled:
		a.Committed, a.Given, a.Charged = res.Hold.Committed, res.Hold.Refunded, res.Hold.Charged
		return a
	case wire.StatusReleased, wire.StatusRenewed:
		return a
	case wire.StatusGrant:
		a.Grant = new(res.Grant.API(""))
		return a
	case wire.StatusHeld:
		a.Hold = bytes.Clone(res.Hold.ID[:])
	case wire.StatusLeased:
		a.Granted = res.Hold.Granted
	}
	set := &reply.Sets[res.SetIndex]
	a.Revision = set.Revision
	if set.Source == wire.FromOverflow {
		a.Source = api.SourceOverflow
	} else if set.Enforcement == wire.EnforceOff {
		a.Source = api.SourceOff
	} else if set.Source == wire.FromOpen {
		a.Source = set.SourceName() // in an outage, too, an override may have denied the take
	}
	for i, v := range res.Limits {
		a.Limits = append(a.Limits, api.LimitState{
			Name: set.Limits[i].Name, Unit: strings.Clone(set.Limits[i].Unit), Limit: set.Limits[i].Burst,
			Remaining: v.Remaining, Shadow: set.Limits[i].Shadow,
			RetryAfterMS: int64(v.RetryAfterUS+999) / 1000, ResetAfterMS: int64(v.ResetAfterUS+999) / 1000,
		})
	}
	a.bind(res.BindingIndex)
	return a
}

// exempt returns a as callers see it if an action has decided: a key that its override allows never has to wait,
// except for its atomic batch.
func (a *Answer) exempt() *Answer {
	if slices.ContainsFunc(a.Limits, func(l api.LimitState) bool { return l.Name == api.DenyLimit }) {
		return a
	}
	seen := *a
	seen.RetryAfterMS, seen.Limits = 0, slices.Clone(a.Limits)
	for i := range seen.Limits {
		seen.Limits[i].RetryAfterMS = 0
	}
	if a.denied {
		seen.RetryAfterMS, seen.Limits[a.binding].RetryAfterMS = a.RetryAfterMS, a.RetryAfterMS
	}
	return &seen
}

// Diff returns how a differs from want at this cluster time, or "". list means that a must list all limits, even if
// there is only one.
func (a *Answer) Diff(want *Answer, time uint64, list bool) string {
	if a.Source == api.SourceOverride {
		want = want.exempt()
	}
	for _, f := range []struct {
		name      string
		got, want any
	}{
		{"source overflow", a.Overflowed(), want.Overflowed()},
		{"allowed", a.Allowed, want.Allowed},
		{"policy_revision", a.Revision, want.Revision},
		{"limit", a.Limit, want.Limit},
		{"remaining", a.Remaining, want.Remaining},
		{"retry_after_ms", a.RetryAfterMS, expectedMillis(a.RetryAfterMS, want.RetryAfterMS)},
		{"reset_after_ms", a.ResetAfterMS, expectedMillis(a.ResetAfterMS, want.ResetAfterMS)},
		{"refunded", a.Refunded, want.Refunded},
		{"credits", a.Credits, want.Credits},
		{"granted", a.Granted, want.Granted},
		{"committed", a.Committed, want.Committed},
		{"given back", a.Given, want.Given},
		{"charged", a.Charged, want.Charged},
		{"wait_ms", a.WaitMS, want.WaitMS},
		{"shadowed", a.Shadowed, want.Shadowed},
		{"time_ns", a.Commit.TimeNS, time},
	} {
		if f.got != f.want && (f.name != "refunded" || a.Refunded != NotTold) {
			return fmt.Sprintf("%s is %v, want %v", f.name, f.got, f.want)
		}
	}
	if !reflect.DeepEqual(a.Grant, want.Grant) {
		return fmt.Sprintf("the grant is %+v, want %+v", a.Grant, want.Grant)
	}
	if !bytes.Equal(a.Hold, want.Hold) {
		return fmt.Sprintf("the id of the hold is %x, want %x", a.Hold, want.Hold)
	}
	// An answer may leave out the list if it has only one limit.
	if len(a.Limits) == 0 && len(want.Limits) == 1 && !list {
		return ""
	}
	if !slices.EqualFunc(a.Limits, want.Limits, func(x, y api.LimitState) bool {
		y.RetryAfterMS = expectedMillis(x.RetryAfterMS, y.RetryAfterMS)
		y.ResetAfterMS = expectedMillis(x.ResetAfterMS, y.ResetAfterMS)
		x.Used = nil // only some answers have it; [Shard] checks it in the replies
		return x == y
	}) {
		return fmt.Sprintf("limits is %v, want %v", a.Limits, want.Limits)
	}
	return ""
}

// longestMS is the longest time.Duration, 292 years, in milliseconds.
const longestMS = math.MaxInt64/1_000_000 + 1

// expectedMillis returns the expected time for an answer of got. The Go client can't return times above longestMS.
func expectedMillis(got, want int64) int64 {
	if got == longestMS {
		return min(want, longestMS)
	}
	return want
}

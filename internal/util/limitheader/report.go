package limitheader

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"
)

// The values of a policy's field headers. The first two add X-RateLimit-Limit, -Remaining and -Reset to responses.
const (
	XRateLimit     = "x-ratelimit"      // the reset is in seconds from now
	XRateLimitUnix = "x-ratelimit-unix" // the reset is a Unix time
	None           = "none"             // the policy adds no headers, except Retry-After
)

// StatusCallerLeft is the status for a caller who has hung up. It is the one that nginx logs.
const StatusCallerLeft = 499

// Style says which X-RateLimit headers a response gets. If policies differ, the greatest style wins.
type Style int8

// The styles.
const (
	Hidden Style = iota - 1 // not even the standard headers describe the policy
	NoXHeaders
	ResetInSeconds
	ResetAsTime
)

// StyleOf returns the style for a policy's field headers.
func StyleOf(headers []string) Style {
	switch {
	case slices.Contains(headers, None):
		return Hidden
	case slices.Contains(headers, XRateLimitUnix):
		return ResetAsTime
	case slices.Contains(headers, XRateLimit):
		return ResetInSeconds
	}
	return NoXHeaders
}

// Report is what the response to one request says about all its decisions so far. The zero value has none.
type Report struct {
	Limits    Limits   // their names are distinct
	Violated  []string // the names of the limits that have denied the last decision, even hidden ones
	style     Style
	decisions int
}

// With returns the report with one more decision, which was made at now. It reuses the memory of ls. styleOf
// returns the style of a budget's policy. Any can hide its limits, but only the first can ask for more headers.
//
// If an earlier decision has a limit of the same name, "month" becomes "org/month". If that is taken too, the name
// includes the number of earlier decisions: "org#2/month".
func (r Report) With(policy string, ls Limits, styleOf func(budget int) Style, now time.Time) Report {
	firstBudget := 0
	if n := len(r.Limits); n > 0 {
		firstBudget = r.Limits[n-1].Budget + 1
	}
	for i := range ls {
		l := &ls[i]
		l.Budget += firstBudget
		l.ResetAt = l.resetAt(now)
		if name := l.Name; r.Limits.has(name) {
			l.Name = policy + "/" + name
			if r.Limits.has(l.Name) {
				l.Name = fmt.Sprintf("%s#%d/%s", policy, r.decisions, name)
			}
		}
	}
	violated := ls.Violated()
	ls = slices.DeleteFunc(ls, func(l Limit) bool { return styleOf(l.Budget-firstBudget) == Hidden })
	if len(r.Limits) > 0 {
		ls = slices.Concat(r.Limits, ls)
	}
	return Report{ls, violated, max(r.style, styleOf(0)), r.decisions + 1}
}

func (ls Limits) has(name string) bool {
	return slices.ContainsFunc(ls, func(l Limit) bool { return l.Name == name })
}

// resetAt returns the Unix time at which the limit's wait is over, rounded up.
//
// A fixed window ends on a whole second, but now is a moment later than the decision, and from another clock. Rounding
// that up would make the time waver between the end and the second after it.
func (l *Limit) resetAt(now time.Time) int64 {
	wait, rounding := l.WaitSeconds(), time.Second-1
	if wait > 0 {
		now = now.Add(-l.Excess)
	}
	isWindow := l.IsFixed && l.Burst > 0 // blocks and pauses have no size, and end at any time
	if wait > 0 && isWindow && l.Window%time.Second == 0 {
		rounding = time.Second / 2
	}
	return now.Add(rounding).Unix() + wait
}

// Excess returns how far [Seconds] rounds d up.
func Excess(d time.Duration) time.Duration { return (time.Second - d%time.Second) % time.Second }

// SetIn sets the headers. They replace those of an earlier report about the same request, which may be empty.
func (r Report) SetIn(h http.Header, earlier Report) {
	earlier.Limits.removeFrom(h)
	r.Limits.AddTo(h)
	if r.style == NoXHeaders || len(r.Limits) == 0 {
		return
	}
	l := r.Limits.Tightest()
	reset := l.WaitSeconds()
	if r.style == ResetAsTime {
		reset = l.ResetAt
	}
	// Header.Set would canonicalize the prefix to "X-Ratelimit".
	h["X-RateLimit-Limit"] = []string{strconv.FormatInt(l.Burst, 10)}
	h["X-RateLimit-Remaining"] = []string{strconv.FormatInt(l.Remaining, 10)}
	h["X-RateLimit-Reset"] = []string{strconv.FormatInt(reset, 10)}
}

package httpapi

import (
	"math"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
)

// answer is a result that will be sent as JSON.
type answer struct {
	kind api.Kind // only set for reservations and permits
	key  string
	res  api.Result
	set  *api.SetInfo // nil if the result has no bucket state, for example after a reset
}

// state returns the state of the bucket. It lists all limits if there are several or always is set.
func (a *answer) state(always bool) api.State {
	bind, info := &a.res.Limits[a.res.Binding], &a.set.Limits[a.res.Binding]
	s := api.State{
		Policy: a.set.Policy, Key: a.key,
		Limit: info.Burst, Remaining: bind.Remaining,
		RetryAfterMS: ceil(bind.RetryAfter, 1e3), ResetAfterMS: ceil(bind.ResetAfter, 1e3),
		Mode: a.set.ModeName(), Source: api.SourceStore, PolicyRevision: a.set.Revision,
		Commit: a.res.Commit,
	}
	if a.set.Source == api.FromOverflow {
		s.Source = api.SourceOverflow
	}
	if always || len(a.set.Limits) > 1 {
		for i, l := range a.res.Limits {
			s.Limits = append(s.Limits, api.LimitState{
				Name: a.set.Limits[i].Name, Limit: a.set.Limits[i].Burst, Remaining: l.Remaining, Unit: a.set.Limits[i].Unit,
				RetryAfterMS: ceil(l.RetryAfter, 1e3), ResetAfterMS: ceil(l.ResetAfter, 1e3),
			})
		}
	}
	return s
}

func (a *answer) decision() api.Decision {
	d := api.Decision{
		Allowed: a.res.Status == api.StatusAllowed || a.res.Status == api.StatusHeld, State: a.state(false), Duplicate: a.res.Duplicate,
		WaitMS: ceil(a.res.Wait, 1e3), Shadowed: a.res.Shadowed,
	}
	d.Source = a.set.SourceName()
	return d
}

// denial is a denied take as a problem document.
type denial struct {
	api.Decision
	*api.Problem
	Violated []string `json:"violated-policies"` // names of the limits that denied the take
}

// quotaExceeded and violated-policies are defined by draft-ietf-httpapi-ratelimit-headers.
const quotaExceeded = "https://iana.org/assignments/http-problem-types#quota-exceeded"

// respondTake answers a take. denied is the status for denials.
func (a *answer) respondTake(w http.ResponseWriter, r *http.Request, denied int) error {
	d := a.decision()
	a.setRateLimit(w.Header())
	if d.Allowed || denied == http.StatusOK {
		return respondOK(w, a.withHold(&d))
	}
	w.Header().Set("Retry-After", decimal(a.waitSeconds(a.res.Binding)))
	if denied != http.StatusTooManyRequests {
		respond(w, denied, api.MediaJSON, &d)
		return nil
	}
	format := "limit %q of policy %q has %d of %d tokens left; retry in %d ms"
	if a.set.Limits[a.res.Binding].Algorithm == api.Concurrency {
		format = "limit %q of policy %q has %d of %d permits left; retry when one is released or expires, in %d ms or earlier"
	}
	p := api.NewProblem(api.QuotaExceeded, format,
		a.set.Limits[a.res.Binding].Name, d.Policy, d.Remaining, d.Limit, d.RetryAfterMS)
	p.Type = quotaExceeded
	p.Instance = r.URL.EscapedPath()
	p.RequestID = w.Header().Get(api.HeaderRequestID)
	full := denial{Decision: d, Problem: p}
	for i := range a.res.Limits {
		if a.res.Limits[i].RetryAfter > 0 {
			full.Violated = append(full.Violated, a.set.Limits[i].Name)
		}
	}
	respond(w, denied, api.MediaProblem, full)
	return nil
}

// setRateLimit sets the headers of draft-ietf-httpapi-ratelimit-headers. For each limit they have
// the quota q, the window w (for a bucket, the time it takes to fill), the remaining tokens r, and
// the time t from waitSeconds. Times are in seconds. Higher numbers than maxField are not allowed
// there.
func (a *answer) setRateLimit(h http.Header) {
	var policies, states []string
	for i, l := range a.res.Limits {
		info := &a.set.Limits[i]
		name := `"` + info.Name + `"` // names need no escaping
		quota := name + ";q=" + decimal(min(info.Burst, maxField))
		if w := info.Window(); w > 0 {
			quota += ";w=" + decimal(ceil(uint64(w), uint64(time.Second)))
		}
		policies = append(policies, quota)
		states = append(states, name+";r="+decimal(min(l.Remaining, maxField))+";t="+decimal(min(a.waitSeconds(i), maxField)))
	}
	// Set would write "Ratelimit".
	h["RateLimit-Policy"], h["RateLimit"] = []string{strings.Join(policies, ", ")}, []string{strings.Join(states, ", ")}
}

// waitSeconds returns the time until a limit is full, or after a denial, until the same take would
// be allowed.
func (a *answer) waitSeconds(limit int) int64 {
	l := a.res.Limits[limit]
	if a.res.Status == api.StatusDenied && l.RetryAfter > 0 {
		return ceil(l.RetryAfter, 1e6)
	}
	return ceil(l.ResetAfter, 1e6)
}

// setXRateLimit sets the older X-RateLimit headers for the limit that binds.
func (a *answer) setXRateLimit(h http.Header) {
	l, info := &a.res.Limits[a.res.Binding], &a.set.Limits[a.res.Binding]
	// Set would write "X-Ratelimit".
	h["X-RateLimit-Limit"] = []string{decimal(info.Burst)}
	h["X-RateLimit-Remaining"] = []string{decimal(l.Remaining)}
	h["X-RateLimit-Reset"] = []string{decimal(a.waitSeconds(a.res.Binding))}
}

// maxField is the largest integer of a structured field (RFC 9651, 3.3.1).
const maxField = 999_999_999_999_999

func decimal(n int64) string { return strconv.FormatInt(n, 10) }

// ceil returns v/unit, rounded up.
func ceil(v, unit uint64) int64 {
	q := v / unit
	if v%unit != 0 {
		q++
	}
	return int64(min(q, math.MaxInt64))
}

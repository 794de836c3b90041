package overrides

import (
	"cmp"
	"strconv"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/text/human/humantime"
)

// maxUntil is the longest ttl.
const maxUntil = 366 * 24 * time.Hour

// Calendar is what the catalog knows about the ends of a policy's overrides.
type Calendar interface {
	// Renewal returns when the billing period at a time of day ends for the keys of a write, if their policy has one.
	Renewal(write api.Override, wall int64) (end int64, ok bool)
	// HasEnd reports whether a layer of a target ends at a time of day.
	HasEnd(id api.OverrideID, wall int64) bool
}

// ResolveUntil turns the until of a parsed write into that of a command, and gives it the ttl that is left until then.
// If the write's period is already over, it assigns the next plan instead, and has no until.
func ResolveUntil(p *api.Policy, o *api.Override, now time.Time, clockAdvice string, c Calendar) error {
	zone, err := time.LoadLocation(p.TimeZone)
	if err != nil { // only another version knew it
		zone = time.UTC
	}
	var end time.Time
	if o.Until == api.UntilRenewal {
		wall, ok := c.Renewal(*o, now.UnixNano())
		if end = time.Unix(0, wall); !ok {
			err = api.NewProblem(api.InvalidRequest,
				"policy %s has no limit with keep or credits, so nothing renews; give until a date and time", p.Name)
		}
	} else {
		end, err = humantime.Parse(o.Until, zone) // the parser has checked it
		// An until that has passed may be a replay of an old event, so it is rejected below.
		if err == nil && o.Plan != "" && end.After(now) && !c.HasEnd(o.ID(), end.UnixNano()) {
			end = backToRenewal(o, now, end, c)
			if !end.After(now) {
				skipToSuccessor(o)
				return nil
			}
		}
	}
	clock := ". The cluster's clock shows " + now.In(zone).Format(time.RFC3339) + clockAdvice
	switch left := end.Sub(now); {
	case err != nil:
		return err
	case left <= 0:
		return api.NewProblem(api.InvalidRequest,
			"until has passed: %s; use a later time, or set the next plan now%s", end.Format(time.RFC3339), clock)
	case left > maxUntil:
		return api.NewProblem(api.InvalidRequest,
			"until is more than 366 days away: %s; use an earlier time%s", end.Format(time.RFC3339), clock)
	default:
		o.Until, o.TTL = strconv.FormatInt(end.UnixNano(), 10), api.Duration(left)
	}
	return nil
}

// skipToSuccessor turns the write of a plan with then into one of the next plan.
func skipToSuccessor(o *api.Override) {
	next := o.Then
	o.Plan = next.Plan
	o.StartsOn = cmp.Or(next.StartsOn, o.StartsOn)
	o.Reason = next.Reason
	o.Until, o.TTL, o.Then = "", 0, nil
}

// backToRenewal returns the renewal that the future end of a plan follows closely, or else that end. A billing
// service's period ends at the time of the sign-up, and a plan that outlasted the renewal by those hours would get
// another allowance. The renewal may have passed only if the plan has a successor.
func backToRenewal(plan *api.Override, now, end time.Time, c Calendar) time.Time {
	const maxLag = 24 * time.Hour
	if end.Sub(now) > maxUntil+maxLag { // it will be rejected, and may not fit into an int64
		return end
	}
	next, ok := c.Renewal(*plan, end.UnixNano())
	if !ok {
		return end
	}
	afterNext, _ := c.Renewal(*plan, next)
	lag := min(maxLag, time.Duration(afterNext-next)/5)
	wall, _ := c.Renewal(*plan, end.Add(-lag).UnixNano())
	renewal := time.Unix(0, wall)
	if renewal.Before(end) && (renewal.After(now) || plan.Then != nil) {
		return renewal
	}
	return end
}

package httpapi

import (
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/calendar"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/human/humantime"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// maxUntil is the longest ttl.
const maxUntil = 366 * 24 * time.Hour

// resolveUntil turns the until of a parsed override into a time in UTC, and gives it the ttl that is left until then.
func (l *policyLookup) resolveUntil(o *api.Override) error {
	if o.Until == "" || l.get() == nil { // the catalog refuses an unknown policy
		return l.err
	}
	p, now := l.view.Policy(l.name), l.h.Now()
	zone, err := time.LoadLocation(p.Doc.TimeZone)
	if err != nil { // only another version knew it
		zone = time.UTC
	}
	var end time.Time
	if o.Until == api.UntilRenewal {
		end, err = renewal(p, o, now)
	} else {
		end, err = humantime.Parse(o.Until, zone) // the parser has checked it
	}
	switch left := end.Sub(now); {
	case err != nil:
		return err
	case left <= 0:
		return api.NewProblem(api.InvalidRequest, "until has passed: %s; use a later time, or set what follows at once", end.Format(time.RFC3339))
	case left > maxUntil:
		return api.NewProblem(api.InvalidRequest, "until is more than 366 days away: %s; use an earlier time", end.Format(time.RFC3339))
	default:
		o.Until, o.TTL = policy.FormatUntil(end.UnixNano()), api.Duration(left)
	}
	return nil
}

// renewal returns when the current window of an override's keys ends, for the longest of their policy's limits with keep or credits.
func renewal(p *catalogfsm.Policy, o *api.Override, now time.Time) (time.Time, error) {
	var billed *wire.Limit
	for _, l := range p.Set.Limits[:len(p.Set.Limits)-p.Set.PoolLimits] {
		isLonger := billed == nil || billed.PerNS != 0 && (l.PerNS == 0 || l.PerNS > billed.PerNS) // 0 is a month
		if (l.Keep > 0 || l.Credits) && isLonger {
			billed = &l
		}
	}
	if billed == nil {
		return now, api.NewProblem(api.InvalidRequest,
			"policy %s has no limit with keep or credits, so nothing renews; give until a date and time", p.Doc.Name)
	}
	if day := p.BillingDay(*o); day != 0 && billed.PerNS == 0 {
		billed.StartsOn = uint8(day)
	}
	end, _ := new(algorithm.New(*billed, calendar.NewZone(p.Set.Zone), header.Newest)).Calendar().NthStart(now.UnixNano(), 1)
	return time.Unix(0, end), nil
}

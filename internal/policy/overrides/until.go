package overrides

import (
	"strconv"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/text/human/humantime"
)

// maxUntil is the longest ttl.
const maxUntil = 366 * 24 * time.Hour

// Renewal returns when the billing period at a time of day ends for the keys of a write, if their policy has one.
type Renewal func(write api.Override, wall int64) (end int64, ok bool)

// ResolveUntil turns the until of a parsed write into that of a command, and gives it the ttl that is left until then.
func ResolveUntil(p *api.Policy, o *api.Override, now time.Time, clockAdvice string, renewal Renewal) error {
	zone, err := time.LoadLocation(p.TimeZone)
	if err != nil { // only another version knew it
		zone = time.UTC
	}
	var end time.Time
	if o.Until == api.UntilRenewal {
		wall, ok := renewal(*o, now.UnixNano())
		if end = time.Unix(0, wall); !ok {
			err = api.NewProblem(api.InvalidRequest,
				"policy %s has no limit with keep or credits, so nothing renews; give until a date and time", p.Name)
		}
	} else {
		end, err = humantime.Parse(o.Until, zone) // the parser has checked it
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

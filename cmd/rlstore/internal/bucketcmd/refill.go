package bucketcmd

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/policy/describe"
)

// confirmRefill names what a reset of some buckets erases and gives again, and asks. It skips buckets that are nil.
func (o *bucketOptions) confirmRefill(ctx context.Context, a *cli.App, c *client.Client, keepsUsage bool,
	buckets ...*api.Explanation) error {
	var effects []string
	for _, x := range buckets {
		if x != nil {
			effects = append(effects, refillEffects(ctx, c, x, keepsUsage)...)
		}
	}
	if effects == nil {
		return nil
	}
	return a.ConfirmOrWarn(&o.Confirmation,
		fmt.Sprintf("This can't be undone. For %q, it\n  %s", o.key, strings.Join(effects, "\n  ")))
}

// refillEffects describes what a reset does to a bucket's quotas. Other limits soon refill by themselves.
func refillEffects(ctx context.Context, c *client.Client, x *api.Explanation, keepsUsage bool) (effects []string) {
	list, err := c.Usage(ctx, api.UsageQuery{Policy: x.Policy, Key: x.Key})
	if err != nil {
		return []string{fmt.Sprintf("resets policy %s, whose usage can't be read: %s", x.Policy, cli.ErrorText(err))}
	}
	units := cli.UnitsOf(ctx, c, x.Policy)
	limits := slices.Concat([]api.Limit(units), x.Terms) // an override may have its own keep
	for _, u := range list.Usage {
		isBilled := slices.ContainsFunc(limits, func(l api.Limit) bool {
			return l.Name == u.LimitName && (l.Keep > 0 || l.Credits)
		})
		isLong := u.WindowStart != nil && u.WindowEnd.Sub(*u.WindowStart) >= 23*time.Hour // a day can be that short
		if u.Overflow || !isBilled && !isLong {
			continue
		}
		limit := fmt.Sprintf("limit %s of policy %s", u.LimitName, x.Policy)
		if !keepsUsage || !isBilled {
			text := fmt.Sprintf("erases the current window's usage of %s: %s", limit, units.Tokens(u.LimitName, u.Used))
			if u.Overage > 0 {
				text += ", including an overage of " + units.Tokens(u.LimitName, u.Overage)
			}
			effects = append(effects, text)
		}
		for _, l := range x.Limits {
			if again := describe.Refill(x, l); l.Name == u.LimitName && again > 0 {
				effects = append(effects,
					fmt.Sprintf("gives a second allowance in %s: %s more", limit, describe.Amounts(l.Unit, again)))
			}
		}
	}
	return effects
}

// isUnused reports whether a bucket is known to have nothing that a reset could change. x may be nil.
func isUnused(x *api.Explanation) bool {
	return x != nil && x.Source == api.SourceStore && !describe.MayBeHeldBack(x) && !cli.HasSpent(x)
}

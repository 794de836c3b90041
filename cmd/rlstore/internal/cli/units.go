package cli

import (
	"context"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/policy/describe"
)

// Units has a policy's limits, so that tables and messages can name their units.
type Units []api.Limit

// UnitsOf reads a policy. If that fails, the command still works, and shows plain numbers.
func UnitsOf(ctx context.Context, c *client.Client, policy string) Units {
	ctx, cancel := context.WithTimeout(ctx, hintTimeout)
	defer cancel()
	name, isAnonymous := api.CutAnonymous(policy)
	p, _ := c.Policy(ctx, name)
	if isAnonymous && p.Anonymous != nil {
		return p.Anonymous.Limits
	}
	return p.Limits
}

// Tokens describes some tokens of the limit with a name.
func (u Units) Tokens(limit string, tokens int64) string {
	return u.describe(tokens, func(l api.Limit) bool { return l.Name == limit })
}

// Credits describes some tokens of the limit with credits.
func (u Units) Credits(tokens int64) string {
	return u.describe(tokens, func(l api.Limit) bool { return l.Credits })
}

func (u Units) describe(tokens int64, matches func(api.Limit) bool) string {
	var unit string
	if i := slices.IndexFunc(u, matches); i >= 0 {
		unit = u[i].Unit
	}
	return describe.Amounts(unit, tokens)
}

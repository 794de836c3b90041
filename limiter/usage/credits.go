package usage

import (
	"context"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
)

// EachGrant calls visit for each grant that matches q, and returns the sums without the grants. A deleted policy is
// known for as long as it has any.
func (r *Reporter) EachGrant(ctx context.Context, q fsm.CreditQuery, visit func(*api.Grant) error) (sums api.CreditList, err error) {
	found := false
	err = r.node.ReadCredits(ctx, q, func(part api.CreditList) error {
		sums.Balance, sums.Debt = min(sums.Balance+part.Balance, api.MaxCost), min(sums.Debt+part.Debt, api.MaxCost)
		found = found || len(part.Grants) > 0 || part.Debt > 0
		for i := range part.Grants {
			if err := visit(&part.Grants[i]); err != nil {
				return err
			}
		}
		return nil
	})
	if err == nil && !found && r.node.CatalogView().Policy(q.Policy) == nil {
		err = api.NewProblem(api.UnknownPolicy, "there is no policy %.140q", q.Policy)
	}
	return sums, err
}

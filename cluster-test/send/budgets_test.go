package send

import (
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/check"
	"github.com/rlstore/rlstore/cluster-test/oracle"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestEachBudgetKeepsItsOwnAnswer(t *testing.T) {
	for name, commits := range map[string][2]api.Commit{
		"from the log": {{Index: 7}, {Index: 7, Offset: 1}},
		"in an outage": {},
	} {
		t.Run(name, func(t *testing.T) {
			top := oracle.Answer{Allowed: true, Revision: 76, Commit: &commits[0]}
			top.Budgets = []*oracle.Answer{new(top), {Revision: 42, Commit: &commits[1]}}
			op := &check.Op{Policy: "user", Also: []*check.Op{{Policy: "org"}}}
			Conclude(op, &top, nil)
			testutil.Equal(t, "the revision of user", op.Answer.Revision, 76)
			testutil.Equal(t, "the revision of org", op.Also[0].Answer.Revision, 42)
			testutil.Equal(t, "org allows the take", op.Also[0].Answer.Allowed, true)
		})
	}
}

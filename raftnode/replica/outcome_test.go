package replica

import (
	"errors"
	"fmt"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/api"
)

func TestOnlyErrorsBeforeTheAppendMeanNotApplied(t *testing.T) {
	for _, tc := range []struct {
		err  error
		want api.Code
	}{
		{raft.ErrNotLeader, api.NotLeader},
		{raft.ErrLeadershipTransferInProgress, api.NoLeader},
		{raft.ErrEnqueueTimeout, api.Overloaded},
		{raft.ErrLeadershipLost, api.OutcomeUnknown},
		{raft.ErrRaftShutdown, api.OutcomeUnknown},
		{raft.ErrAbortedByRestore, api.OutcomeUnknown},
		{errors.New("write log.db: input/output error"), api.OutcomeUnknown},
		{fmt.Errorf("wrapped: %w", raft.ErrNotLeader), api.NotLeader},
		{fmt.Errorf("wrapped: %w", raft.ErrLeadershipLost), api.OutcomeUnknown},
	} {
		p := ProblemFor(3, tc.err)
		if p.Code != tc.want {
			t.Errorf("Outcome(%v) = %s, want %s", tc.err, p.Code, tc.want)
		}
		if (p.Outcome == api.Unknown) != (tc.want == api.OutcomeUnknown) {
			t.Errorf("Outcome(%v) says %s", tc.err, p.Outcome)
		}
	}
}

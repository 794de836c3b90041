package replica

import (
	"context"
	"errors"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/describe"
)

// ProblemFor converts the Raft library's error for an entry. Only the errors that the library
// returns before it appends the entry mean "not applied". After any other error, the next
// leader may still commit the entry, so its outcome is unknown.
func ProblemFor(group uint32, err error) *api.Problem {
	switch {
	case errors.Is(err, raft.ErrNotLeader):
		return NotLeader(group)
	case errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return api.NewProblem(api.NoLeader, "leadership of %s is being transferred", describe.ShardName(group))
	case errors.Is(err, raft.ErrEnqueueTimeout):
		return api.NewProblem(api.Overloaded,
			"%s is overloaded: its log can't accept more entries right now", describe.ShardName(group))
	}
	// ErrLeadershipLost, ErrRaftShutdown, ErrAbortedByRestore, errors of the log store, and
	// errors of later versions of the library.
	return api.NewProblem(api.OutcomeUnknown, "%s may or may not have accepted the change: %v",
		describe.ShardName(group), err)
}

// NotLeader is the error if this node is not the leader of a group. Nothing was applied.
func NotLeader(group uint32) *api.Problem {
	p := api.NewProblem(api.NotLeader, "this node is not the leader of %s", describe.ShardName(group))
	p.Shard = &group
	return p
}

// Await returns f's error, or the reason that ctx ended. If the state machine failed to apply the entry, that counts
// as an error, too.
//
// Workaround "lost answers": after a shutdown, the library may never answer f. So the caller must be able to
// give up, and the goroutine that waits for f may never exit.
func Await(ctx context.Context, f raft.Future) error {
	answer := make(chan error, 1)
	go func() {
		err := f.Error()
		if a, ok := f.(raft.ApplyFuture); ok && err == nil {
			err, _ = a.Response().(error)
		}
		answer <- err
	}()
	select {
	case err := <-answer:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// awaitCommit waits for a proposed entry. Its error is a problem that says whether the entry may have been applied.
func (r *Replica) awaitCommit(ctx context.Context, f raft.Future) error {
	if err := Await(ctx, f); err != nil {
		return ProblemFor(r.cfg.ID, err)
	}
	return nil
}

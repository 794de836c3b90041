package replica

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/raftnode/member"
)

// retryTransferAfter is how long to wait after a failed transfer before another one to the same node.
//
// Workaround "stuck transfer": if the library gets a second request within about 14 s and then
// loses the leadership, this node never accepts an entry again, even if it is elected later.
const retryTransferAfter = 30 * time.Second

// ErrCantLead means that TransferTo did not attempt the transfer. Another node may be able to lead.
var ErrCantLead = errors.New("can't become leader now")

// ErrBusy means that TransferTo gave up before it started the transfer.
var ErrBusy = errors.New("entries or another transfer are still in progress")

// TransferTo makes target the leader. It first waits for the entries in progress, so that their
// callers get an outcome.
func (r *Replica) TransferTo(ctx context.Context, target member.ID) error {
	if err := r.transferring.Acquire(ctx, 1); err != nil {
		return fmt.Errorf("%w: %w", ErrBusy, err)
	}
	defer r.transferring.Release(1)
	if failed, ok := r.failedTransfers[target]; ok && time.Since(failed) < retryTransferAfter {
		return fmt.Errorf("node %s %w: the last attempt failed less than %v ago", target, ErrCantLead, retryTransferAfter)
	}
	addr, err := r.Addresses.ServerAddr(raft.ServerID(target))
	if err != nil {
		return fmt.Errorf("node %s %w: it is no longer a member", target, ErrCantLead)
	}
	pauseCtx, cancel := context.WithTimeout(ctx, pauseTimeout)
	defer cancel()
	resume, err := r.service.Pause(pauseCtx)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrBusy, err)
	}
	defer resume()
	err = Await(ctx, r.Raft.LeadershipTransferToServer(raft.ServerID(target), addr))
	if err != nil && ProblemFor(r.ID, err).Outcome == api.Unknown {
		r.failedTransfers[target] = time.Now()
	}
	return err
}

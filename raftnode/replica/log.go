package replica

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/util/backoff"
)

// Only the leader can add to the log. Methods that wait for their entry return an *api.Problem, which says
// whether the entry may have been applied.

// enqueueTimeout is how long Raft's main loop may take to accept an entry. It may be busy with a write to the log.
const enqueueTimeout = 5 * time.Second

// Propose writes the cluster's format into an entry, and hands the entry to Raft. It doesn't wait for the outcome,
// but it waits for that of a [Config.Prerequisite].
func (r *Replica) Propose(entry []byte) raft.ApplyFuture {
	format := r.cfg.Format()
	if err := r.applyPrerequisite(context.Background(), format); err != nil {
		r.cfg.Logger.Debug("could not switch to the cluster's format yet", "error", err)
		return notProposed{}
	}
	header.SetFormat(entry, format)
	return r.raft.Apply(entry, enqueueTimeout)
}

// applyPrerequisite applies the entry that must come before all others in a format, unless the machine has it. To
// propose it first would not be enough, because Raft may lose one entry and accept the next.
func (r *Replica) applyPrerequisite(ctx context.Context, format uint8) error {
	if r.cfg.Prerequisite == nil {
		return nil
	}
	entry, err := r.cfg.Prerequisite(format)
	if err != nil || entry == nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, enqueueTimeout)
	defer cancel()
	header.SetFormat(entry, format)
	return Await(ctx, r.raft.Apply(entry, enqueueTimeout))
}

// IsPipelined reports whether this node leads, and has a follower so far away that calls to it overlap.
//
// That ends well before a write counts as stuck. With new entries on their way, the follower that [Replica.abdicate]
// chooses could have a shorter log than another, and lose the election.
func (r *Replica) IsPipelined() bool {
	return r.transport.pipelines.Load() > 0 && !hasLasted(r.log.HeldUpSince(), r.stuckAfter()/2)
}

// notProposed is the future of an entry that Raft never got.
type notProposed struct{}

func (notProposed) Error() error  { return raft.ErrNotLeader }
func (notProposed) Index() uint64 { return 0 }
func (notProposed) Response() any { return nil }

// Apply proposes an entry, and returns its index and the state machine's result.
func (r *Replica) Apply(ctx context.Context, entry []byte) (index uint64, result any, err error) {
	f := r.Propose(entry)
	if err := r.awaitCommit(ctx, f); err != nil {
		return 0, nil, err
	}
	return f.Index(), f.Response(), nil
}

// Barrier waits until all earlier entries are committed and applied.
func (r *Replica) Barrier(ctx context.Context) error {
	return r.awaitCommit(ctx, r.raft.Barrier(enqueueTimeout))
}

// AnnounceCommit appends an empty entry, which tells the followers what is committed. Otherwise, they learn
// that with the next entry, or after up to 400 ms.
func (r *Replica) AnnounceCommit() { r.raft.Barrier(enqueueTimeout) }

// ConfirmLeadership reports whether a majority has followed this node at some time after the call began.
//
// Workaround "old confirmations": the library also counts nonvoters, and answers to heartbeats that were sent before
// the call. There may have been an election since.
func (r *Replica) ConfirmLeadership(ctx context.Context) bool {
	start, term := time.Now(), r.servedTerm.Load()
	for Await(ctx, r.raft.VerifyLeader()) == nil && r.Term() == term { // this sends heartbeats at once
		if !r.ConfirmedAt().Before(start) {
			return r.Term() == term
		}
		_ = backoff.Sleep(ctx, time.Millisecond)
	}
	return false
}

// ConfirmedAt returns the last time at which no other node can have replaced this one as the leader.
func (r *Replica) ConfirmedAt() time.Time {
	self := raft.ServerID(r.cfg.MemberID)
	return r.transport.followers.confirmedAt(r.servedTerm.Load(), self, votersAmong(r.raftServers()))
}

// LastIndex returns the index of the log's last entry. Only tests need it.
func (r *Replica) LastIndex() uint64 { return r.raft.LastIndex() }

// Committed returns the index up to which the log is committed, as far as this replica knows.
func (r *Replica) Committed() uint64 { return r.log.CapAtDurable(r.raft.CommitIndex()) }

// Dispatched returns the index of the last entry handed to the state machine, which may still be applying it.
func (r *Replica) Dispatched() uint64 { return r.raft.AppliedIndex() }

// Applied returns the index up to which the state machine has nothing left to do. That may be 2,000 entries before
// [Replica.Dispatched].
func (r *Replica) Applied() uint64 {
	dispatched := r.log.CapAtDurable(r.Dispatched())
	_, command := r.LastCommand()
	applied := min(max(command, r.applied.Load()), dispatched)
	for applied < dispatched && !r.log.MayBeCommand(applied+1) { // the machine never sees other entries
		applied++
	}
	r.applied.Store(applied)
	return applied
}

// Replaying reports whether the replica has yet to apply entries from before its start that it knows to be committed.
func (r *Replica) Replaying() bool { return min(r.Committed(), r.lastAtOpen) > r.Applied() }

// LastCommand returns the timestamp and index of the last command that the state machine has applied.
func (r *Replica) LastCommand() (timestamp, index uint64) { return r.cfg.Machine.Last() }

// AppendedBytes returns the size of the log when it was opened, plus everything appended since then.
func (r *Replica) AppendedBytes() uint64 { return r.log.AppendedBytes() }

package replica

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/raftnode/disk"
)

var errUnwritten = errors.New("this node failed to write entries that it had accepted as a leader")

// serve starts to receive calls.
func (t *transport) serve() {
	t.incoming.Go(func() {
		for {
			select {
			case rpc := <-t.NetworkTransport.Consumer():
				t.receive(rpc)
			case f := <-t.betweenCalls:
				f()
			case <-t.ctx.Done():
				return
			}
		}
	})
}

// between runs f while the log is on disk, the library is idle, and no call of another node is passed on. It returns
// f's result, or false if ctx ends first.
func (t *transport) between(ctx context.Context, f func() bool) bool {
	result := make(chan bool, 1)
	select {
	case t.betweenCalls <- func() { result <- t.store.Flush(t.ctx) == nil && t.waitIdle() && ctx.Err() == nil && f() }:
	case <-ctx.Done():
	}
	select {
	case ok := <-result:
		return ok
	case <-ctx.Done():
		return false
	}
}

func (t *transport) Consumer() <-chan raft.RPC { return t.rpcs }

// receive passes a call on to the group's Raft, unless a workaround answers it.
func (t *transport) receive(rpc raft.RPC) {
	if err := t.checkCall(rpc.Command); err != nil {
		respondError(rpc, err)
		return
	}
	if t.store.Flush(t.ctx) != nil { // wait for entries that this node wrote while it was the leader
		respondError(rpc, errUnwritten)
		return
	}
	switch args := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		if isHeartbeat(args) {
			t.onHeartbeat(args.Term)
		}
		if err := t.checkCommitted(args); err != nil {
			respondError(rpc, err)
			return
		}
		t.acceptAfterSnapshot(args)
	case *raft.InstallSnapshotRequest:
		if t.waitIdle() && !isStaleTerm(t.store, args.Term) &&
			hasEntriesThrough(t.store, args.LastLogIndex, args.LastLogTerm) {
			go skipSnapshot(rpc, args)
			return
		}
		if err := t.makeSpace(uint64(args.Size)); err != nil {
			respondError(rpc, err)
			return
		}
	case *raft.RequestVoteRequest:
		t.receiveCandidate(rpc, &args.RPCHeader, position{args.LastLogTerm, args.LastLogIndex})
		return
	case *raft.RequestPreVoteRequest:
		t.receiveCandidate(rpc, &args.RPCHeader, position{args.LastLogTerm, args.LastLogIndex})
		return
	}
	t.deliver(rpc)
}

// receiveCandidate passes on a request for a vote or a pre-vote. last is the end of the candidate's log.
func (t *transport) receiveCandidate(rpc raft.RPC, h *raft.RPCHeader, last position) {
	if !t.waitIdle() {
		return
	}
	if err := t.reviewCandidate(rpc.Command); err != nil {
		respondError(rpc, err)
		return
	}
	t.substituteKnownVoter(h, last)
	t.qualifyVote(&rpc)
	t.deliver(rpc)
}

// deliver passes a call to the group's Raft. It returns false if the transport is closed.
func (t *transport) deliver(rpc raft.RPC) bool {
	select {
	case t.rpcs <- rpc:
		return true
	case <-t.ctx.Done():
		return false
	}
}

// acceptAfterSnapshot turns off the check of the previous entry, if the log begins right after it. It is in
// a snapshot, so it is committed, and the leader has the same one.
//
// Workaround "first entries": the library would look for that entry in the log, and reject the call. A leader that has
// no earlier entries, as in a new shard, would send its snapshot and the same call forever.
func (t *transport) acceptAfterSnapshot(args *raft.AppendEntriesRequest) {
	first, err := t.store.FirstIndex()
	if err != nil || args.PrevLogEntry == 0 {
		return
	}
	follows := first == args.PrevLogEntry+1
	if first == 0 { // the library may be installing a snapshot right now
		follows = t.waitIdle() && isEmptyAfter(t.store, t.snapshots, args.PrevLogEntry)
	}
	if follows {
		args.PrevLogEntry, args.PrevLogTerm = 0, 0
	}
}

// skipSnapshot confirms a snapshot without installing it, because the log has all its entries.
// The leader continues after the snapshot.
//
// Workaround "old snapshots": the library would install the snapshot and delete the whole log,
// but continue as if it still had the entries after the snapshot. It would panic at the next
// commit, or stand for election without them. A leader sends such a snapshot if the follower's
// answers were lost.
func skipSnapshot(rpc raft.RPC, args *raft.InstallSnapshotRequest) {
	_, err := io.Copy(io.Discard, rpc.Reader)
	rpc.Respond(&raft.InstallSnapshotResponse{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax},
		Term: args.Term, Success: err == nil}, err)
}

// invalidHeader makes the library reject a call without looking at the rest.
var invalidHeader = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax + 1}

// waitIdle sends Raft a call that it rejects. Raft accepts a call only
// when it has finished the one before. So when waitIdle returns, the log doesn't change until the
// next call. It returns false if the transport is closed.
func (t *transport) waitIdle() bool {
	return t.deliver(raft.RPC{
		Command:  &raft.AppendEntriesRequest{RPCHeader: invalidHeader},
		RespChan: make(chan raft.RPCResponse, 1),
	})
}

// isStaleTerm reports whether a later term has begun. Raft must answer the leader of a stale term, so that
// it learns the new term and steps down.
func isStaleTerm(log storedLog, term uint64) bool {
	current, err := log.GetUint64(disk.KeyTerm)
	return err == nil && term < current
}

// hasEntriesThrough reports whether a replica has all entries of a snapshot that ends with the given
// entry. If the entry is in the log, so are the ones before it, or they are in an older
// snapshot.
func hasEntriesThrough(log storedLog, index, term uint64) bool {
	first, err := log.FirstIndex()
	if err != nil || first == 0 {
		return false
	}
	if index < first {
		return true
	}
	var e raft.Log
	return log.GetLog(index, &e) == nil && e.Term == term
}

// substituteKnownVoter lets an unknown candidate take part in an election if its log is newer than this
// replica's, because that log may contain the entry that makes it a voter.
//
// Workaround "unknown candidates": the library rejects candidates that it doesn't know as
// voters, but its list of members may be outdated. If another voter is down, it may be impossible
// for any candidate to win a majority. The library checks only the id in the header, so this
// function substitutes the id of a known voter. The vote is saved under the header's address,
// which is the candidate's id (see EncodePeer).
func (t *transport) substituteKnownVoter(h *raft.RPCHeader, last position) {
	voters := votersAmong(t.servers())
	isCandidate := func(s raft.Server) bool { return s.ID == raft.ServerID(h.ID) }
	if len(voters) == 0 || slices.ContainsFunc(voters, isCandidate) {
		return
	}
	if own, err := t.lastEntry(); err == nil && last.compare(own) > 0 {
		h.ID = []byte(voters[0].ID)
	}
}

// position is the place of an entry in a log. Of two logs, the one that ends at the higher position is newer.
type position struct{ term, index uint64 }

func (p position) compare(other position) int {
	return cmp.Or(cmp.Compare(p.term, other.term), cmp.Compare(p.index, other.index))
}

// lastEntry returns the end of the replica's log. That is in a snapshot if the log is empty, as in a new shard.
func (t *transport) lastEntry() (position, error) {
	last, err := t.store.LastIndex()
	if err != nil {
		return position{}, err
	}
	if last > 0 {
		var e raft.Log
		err := t.store.GetLog(last, &e)
		return position{e.Term, last}, err
	}
	list, err := t.snapshots.List()
	if err != nil || len(list) == 0 {
		return position{}, err
	}
	return position{list[0].Term, list[0].Index}, nil
}

var (
	// Other nodes recognize these errors by their text, so it must not change.
	errPossibleLogLoss = errors.New("this replica may have lost the end of its log")
	errUnderRepair     = errors.New("this replica has lost its data and can't answer yet")
	errDiskFull        = errors.New("this node's disk is almost full")
)

// checkCall returns why the replica must not answer a call from another node, or nil.
func (r *Replica) checkCall(command any) error {
	_, isTransfer := command.(*raft.TimeoutNowRequest)
	switch {
	case mustIgnore(r.cfg.RepairState(), command): // workarounds "votes without a log" and "old members"
		return errUnderRepair
	case isTransfer:
		return r.checkStanding()
	case r.cfg.DiskFull() && needsSpace(command), isProbe(command) && r.isStillShort(&r.copyShortage):
		return errDiskFull
	}
	return nil
}

// isProbe reports whether a call comes from [transport.lacksSpace].
func isProbe(command any) bool {
	c, ok := command.(*raft.AppendEntriesRequest)
	return ok && c.ProtocolVersion == invalidHeader.ProtocolVersion
}

// needsSpace reports whether a call makes the replica write more than its vote.
func needsSpace(command any) bool {
	if c, ok := command.(*raft.AppendEntriesRequest); ok {
		return len(c.Entries) > 0
	}
	_, ok := command.(*raft.InstallSnapshotRequest)
	return ok
}

// mustIgnore reports whether a replica under repair must ignore a request. repair is nil if the replica is intact.
func mustIgnore(repair *disk.RepairState, command any) bool {
	if repair == nil {
		return false
	}
	switch c := command.(type) {
	case *raft.AppendEntriesRequest:
		return repair.AwaitsDemotion() || c.Term < repair.Term
	case *raft.InstallSnapshotRequest:
		return repair.AwaitsDemotion() || c.Term < repair.Term
	}
	return true // requests for votes, or to stand for election
}

// respondError answers a request with an error. It first reads the snapshot that may follow the
// request, because the other node sends all of it before it reads the answer.
func respondError(rpc raft.RPC, err error) {
	if rpc.Reader == nil {
		rpc.Respond(nil, err)
		return
	}
	go func() {
		_, _ = io.Copy(io.Discard, rpc.Reader)
		rpc.Respond(nil, err)
	}()
}

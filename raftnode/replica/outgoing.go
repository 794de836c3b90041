package replica

import (
	"io"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/raftnode/disk"
)

// This file has the calls with which a leader replicates its log.

const (
	// silencePoll is how soon replication goes on after a follower has answered again.
	silencePoll = 50 * time.Millisecond
	// commitPoll is how soon an entry that was held back goes out after its commit.
	commitPoll = 2 * time.Millisecond
)

const (
	// libraryCallEntries is how many entries the library puts into a call. They have up to 256 KiB each, so together
	// they stay within [disk.MaxWriteBytes].
	libraryCallEntries = 16
	// maxCallEntries is how many [transport.fill] makes of them.
	maxCallEntries = 512
	// minCallBytes is the size at which a call is full, until the follower has shown that its link carries more. At
	// 1 MB/s, such calls of three shards still meet transportTimeout.
	minCallBytes = 512 << 10
)

// AppendEntries sends entries or a heartbeat to a follower, and waits for the answer.
func (t *transport) AppendEntries(id raft.ServerID, target raft.ServerAddress,
	args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	maxBytes := max(minCallBytes, t.followers.in(args.Term, id).callBytes)
	if _, err := t.prepare(id, args, maxBytes); err != nil {
		return err
	}
	t.followers.recordCall(id, args)
	start := time.Now()
	err := t.NetworkTransport.AppendEntries(id, addressWithID(id, target), args, resp)
	t.followers.recordAnswer(id, args, start, resp, err)
	if err == nil && resp.Success && len(args.Entries) > 0 && t.isShard {
		pauseIfSpare(lastIndexOf(args), t.noteStored(args))
	}
	if err != nil && !isHeartbeat(args) {
		t.awaitFollower(id, target, args.Term)
	}
	return err
}

// prepare makes a call safe to send, or returns why it must not go out. Every call needs it, also in a pipeline. It
// changes args in place, because the library credits the follower with whatever they hold after the call. isFull says
// that further entries did not fit.
//
// Workaround "early commits": a follower treats all its entries up to the leader's commit index
// as committed. Entries after those in this call may be from an older leader and never commit.
// So the follower only learns of commits up to the last entry of the call.
//
// Workaround "mixed calls": the entries are read one by one, even if a new leader replaces the log meanwhile.
// That happens only after this node has stepped down, so a node that still leads has read its own entries.
// They may go out later, as the last call to a removed member does.
func (t *transport) prepare(id raft.ServerID, args *raft.AppendEntriesRequest, maxBytes int) (isFull bool, err error) {
	isFull = t.fill(args, maxBytes)
	if !isHeartbeat(args) && !t.leadsIn(args.Term) {
		return false, raft.ErrLeadershipLost
	}
	if err := t.holdBackLossOfVote(id, args); err != nil {
		return false, err
	}
	// A nonvoter has no say in elections, so it must not get an entry that all voters could lose.
	if len(args.Entries) > 0 && t.store.DefersSyncs() && t.isNonvoter(id) {
		if err := t.store.Sync(); err != nil {
			return false, err
		}
	}
	args.LeaderCommitIndex = min(t.store.CapAtDurable(args.LeaderCommitIndex), lastIndexOf(args))
	if written := t.store.CapAtWritten(args.LeaderCommitIndex); written < args.LeaderCommitIndex && t.isNonvoter(id) {
		args.LeaderCommitIndex = written // the other voters may just have begun to defer their syncs
	}
	return isFull, nil
}

// fill adds or removes entries until a call reaches maxBytes, and reports whether still more are waiting.
//
// Workaround "short calls": the library counts entries, whatever their size. A follower that is slow or far away would
// fall behind small ones for ever, and large ones would never cross a slow link in time.
func (t *transport) fill(args *raft.AppendEntriesRequest, maxBytes int) (isFull bool) {
	bytes := 0
	for i, e := range args.Entries {
		if bytes >= maxBytes {
			args.Entries = args.Entries[:i]
			return true
		}
		bytes += len(e.Data)
	}
	if len(args.Entries) < libraryCallEntries {
		return false
	}
	for last := t.lastIndex(); lastIndexOf(args) < last; {
		if bytes >= maxBytes || len(args.Entries) >= maxCallEntries {
			return true
		}
		var e raft.Log
		if t.store.GetLog(lastIndexOf(args)+1, &e) != nil { // a snapshot has replaced it
			return true
		}
		args.Entries = append(args.Entries, &e)
		bytes += len(e.Data)
	}
	return false
}

// nextCallBytes returns how large a call may be after one that took some time. At the same speed, it needs a sixth of
// its timeout. It grows slowly, because a link may let a short burst through at once.
func nextCallBytes(args *raft.AppendEntriesRequest, took time.Duration) int {
	bytes := 0
	for _, e := range args.Entries {
		bytes += len(e.Data)
	}
	growth := min(4, float64(transportTimeout/6)/float64(max(took, 1)))
	return min(int(growth*float64(bytes)), disk.MaxWriteBytes)
}

// holdBackLossOfVote waits until the entries that leave a follower without a vote are committed. That doesn't need the
// follower, because a change of members counts as soon as the leader has appended it.
//
// Workaround "dropped voters": a replica doesn't stand for election once its log says that it has no vote. If the leader
// fails and no other voter has that entry, they still need the replica's vote, and it rejects their shorter logs.
func (t *transport) holdBackLossOfVote(id raft.ServerID, args *raft.AppendEntriesRequest) error {
	isFollower := func(s raft.Server) bool { return s.ID == id }
	for _, e := range args.Entries {
		if e.Type != raft.LogConfiguration {
			continue
		}
		if voters := votersAmong(raft.DecodeConfiguration(e.Data).Servers); slices.ContainsFunc(voters, isFollower) {
			continue
		}
		// A later entry may have given it a vote. The library sends a new entry just before it updates its members.
		if e.Term != args.Term && !t.isNonvoter(id) {
			continue
		}
		isCommitted := func() bool { return t.store.CapAtDurable(t.committed()) >= e.Index }
		_ = poll.Until(t.ctx, commitPoll, func() bool { return isCommitted() || !t.leadsIn(args.Term) })
		if !isCommitted() {
			return raft.ErrLeadershipLost
		}
	}
	return nil
}

// awaitFollower waits until a follower answers a heartbeat and has disk space, or the leader of a term has nothing more
// to send to it.
//
// Workaround "long pauses": the library doubles its pause after each failed call, up to ten seconds, and sleeps on when
// the follower is back. With this wait, a whole outage counts as one failure.
func (t *transport) awaitFollower(id raft.ServerID, target raft.ServerAddress, term uint64) {
	_ = poll.Until(t.ctx, silencePoll, func() bool {
		isMember := slices.ContainsFunc(t.servers(), func(s raft.Server) bool { return s.ID == id })
		if !isMember || !t.leadsIn(term) {
			return true
		}
		return !t.followers.in(term, id).failing && !t.lacksSpace(id, target, term)
	})
}

// lacksSpace reports whether a follower rejects entries because its disk is full. If it has space, its library rejects
// the call for its version, so nothing is stored.
func (t *transport) lacksSpace(id raft.ServerID, target raft.ServerAddress, term uint64) bool {
	probe := &raft.AppendEntriesRequest{RPCHeader: invalidHeader, Term: term, Entries: []*raft.Log{{}}}
	err := t.NetworkTransport.AppendEntries(id, addressWithID(id, target), probe, &raft.AppendEntriesResponse{})
	return isRemote(err, errDiskFull)
}

func (t *transport) isNonvoter(id raft.ServerID) bool {
	return !slices.ContainsFunc(t.servers(), func(s raft.Server) bool { return s.ID == id && s.Suffrage == raft.Voter })
}

func (t *transport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress,
	args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	if t.isNonvoter(id) {
		data = t.throttle(data, args.Size, copyRate(t.shards()))
	}
	err := t.NetworkTransport.InstallSnapshot(id, addressWithID(id, target), args, resp, data)
	if err != nil {
		t.followers.update(args.Term, id, func(p *progress) { p.failing = true })
		t.awaitFollower(id, target, args.Term)
	}
	return err
}

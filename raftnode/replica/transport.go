package replica

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/mesh"
)

// transport is a group's connection to the other nodes: the Raft library's own transport, with
// workarounds for problems of the library. docs/raft.md lists them by name.
type transport struct {
	*raft.NetworkTransport
	refuse func(command any) error // returns why the replica must not answer a call, or nil
	store  storedLog

	// committed returns the commit index, for [pauseIfSpare]. If nil, no follower pauses.
	committed func() uint64

	// isNonvoter reports whether a node has no vote yet. If nil, every node has a vote.
	isNonvoter   func(raft.ServerID) bool
	copyingUntil atomic.Pointer[time.Time] // see copying

	rpcs     chan raft.RPC // incoming calls for the group's Raft
	ctx      context.Context
	cancel   context.CancelFunc
	incoming sync.WaitGroup
}

var (
	_ raft.WithPreVote = (*transport)(nil)
	_ raft.WithClose   = (*transport)(nil)
)

const (
	// transportTimeout bounds a call to another node's Raft.
	transportTimeout = 3 * time.Second
	// pooledConns is how many idle connections to a peer a group keeps.
	pooledConns = 2
)

// newTransport returns the transport of a group with this log. Call serve to receive calls.
func newTransport(network *raft.NetworkTransport, refuse func(command any) error, store storedLog) *transport {
	t := &transport{NetworkTransport: network, refuse: refuse, store: store, rpcs: make(chan raft.RPC)}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	return t
}

// Close implements raft.WithClose. It may be called more than once.
func (t *transport) Close() error {
	t.cancel()
	t.incoming.Wait()
	return t.NetworkTransport.Close()
}

// EncodePeer implements raft.Transport.
//
// Workaround "votes by address": the library saves the result as the candidate that it voted
// for. It must be the node's id, because another node may take over the address.
func (t *transport) EncodePeer(id raft.ServerID, _ raft.ServerAddress) []byte { return []byte(id) }

// SetHeartbeatHandler implements raft.Transport.
//
// Workaround "late heartbeats": the library's handler runs concurrently with Raft's main
// goroutine, and a late heartbeat could reset the node's term. Without the handler, the main
// goroutine processes heartbeats.
func (t *transport) SetHeartbeatHandler(func(raft.RPC)) {}

// AppendEntries implements raft.Transport.
//
// Workaround "early commits": a follower treats all its entries up to the leader's commit index
// as committed. Entries after those of this call may be from an older leader and never commit.
// So the follower only learns of commits up to the last entry of the call.
func (t *transport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	args.LeaderCommitIndex = min(t.store.Durable(args.LeaderCommitIndex), args.PrevLogEntry+uint64(len(args.Entries)))
	err := t.NetworkTransport.AppendEntries(id, named(id, target), args, resp)
	if n := len(args.Entries); err == nil && resp.Success && n > 0 && t.committed != nil {
		pauseIfSpare(args.Entries[n-1].Index, t.committed)
	}
	return err
}

// InstallSnapshot implements raft.Transport.
func (t *transport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	if t.isNonvoter != nil && t.isNonvoter(id) {
		data = t.slowly(data, args.Size)
	}
	return t.NetworkTransport.InstallSnapshot(id, named(id, target), args, resp, data)
}

// RequestVote implements raft.Transport.
func (t *transport) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	return retryEnded(func() error { return t.NetworkTransport.RequestVote(id, named(id, target), args, resp) })
}

// RequestPreVote implements raft.WithPreVote.
func (t *transport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	return retryEnded(func() error { return t.NetworkTransport.RequestPreVote(id, named(id, target), args, resp) })
}

// TimeoutNow implements raft.Transport.
func (t *transport) TimeoutNow(id raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	return retryEnded(func() error { return t.NetworkTransport.TimeoutNow(id, named(id, target), args, resp) })
}

// named returns an address at which other nodes refuse the call.
//
// Workaround "reused addresses": if a node's address is not known, for example because the node
// was just removed, the library uses the address at which it joined. Another node may have it
// by now, and must not get a snapshot that was meant for the old one.
func named(id raft.ServerID, target raft.ServerAddress) raft.ServerAddress {
	return raft.ServerAddress(mesh.AddrOf(string(id), string(target)))
}

// retryEnded repeats a call if the peer had closed the connection.
//
// Workaround "dead connections": the library doesn't check the idle connections in its pool.
// After a restart of the peer, each of them fails one call. That could be a vote or a
// transfer.
func retryEnded(call func() error) (err error) {
	for range pooledConns + 1 {
		if err = call(); !hasEnded(err) {
			break
		}
	}
	return err
}

// hasEnded reports whether a call failed because the other side closed the connection.
func hasEnded(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, syscall.EPIPE) || errors.Is(err, syscall.ECONNRESET)
}

// storedLog is the part of a [disk.LogStore] that a transport uses.
type storedLog interface {
	FirstIndex() (uint64, error)
	LastIndex() (uint64, error)
	GetLog(index uint64, entry *raft.Log) error
	GetUint64(key []byte) (uint64, error)
	Durable(index uint64) uint64
	Flush(ctx context.Context) error
}

var errUnwritten = errors.New("this node failed to write entries that it had accepted as a leader")

// serve starts to receive calls. servers returns the group's members.
func (t *transport) serve(servers func() []raft.Server) {
	t.incoming.Go(func() {
		for {
			select {
			case rpc := <-t.NetworkTransport.Consumer():
				t.receive(rpc, servers)
			case <-t.ctx.Done():
				return
			}
		}
	})
}

// Consumer implements raft.Transport.
func (t *transport) Consumer() <-chan raft.RPC { return t.rpcs }

// receive passes a call on to the group's Raft, unless a workaround answers it.
func (t *transport) receive(rpc raft.RPC, servers func() []raft.Server) {
	if err := t.refuse(rpc.Command); err != nil {
		respondError(rpc, err)
		return
	}
	if t.store.Flush(t.ctx) != nil { // wait for entries that this node wrote while it was the leader
		respondError(rpc, errUnwritten)
		return
	}
	switch args := rpc.Command.(type) {
	case *raft.InstallSnapshotRequest:
		if t.waitIdle() && !isDeposed(t.store, args.Term) && covers(t.store, args.LastLogIndex, args.LastLogTerm) {
			go skipSnapshot(rpc, args)
			return
		}
	case *raft.RequestVoteRequest:
		t.introduce(&args.RPCHeader, args.LastLogIndex, args.LastLogTerm, servers())
	case *raft.RequestPreVoteRequest:
		t.introduce(&args.RPCHeader, args.LastLogIndex, args.LastLogTerm, servers())
	}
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

// skipSnapshot confirms a snapshot without installing it, because the log has all its entries.
// The leader continues after the snapshot.
//
// Workaround "old snapshots": the library would install the snapshot and delete the whole log,
// but continue as if it still had the entries after the snapshot. It would panic at the next
// commit, or stand for election without them. A leader sends such a snapshot if the follower's
// answers were lost.
func skipSnapshot(rpc raft.RPC, args *raft.InstallSnapshotRequest) {
	_, err := io.Copy(io.Discard, rpc.Reader)
	rpc.Respond(&raft.InstallSnapshotResponse{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}, Term: args.Term, Success: err == nil}, err)
}

// waitIdle sends Raft a call with an invalid version, which Raft rejects. Raft accepts a call only
// when it has finished the one before. So when waitIdle returns, the log doesn't change until the
// next call. It returns false if the transport is closed.
func (t *transport) waitIdle() bool {
	return t.deliver(raft.RPC{
		Command:  &raft.AppendEntriesRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax + 1}},
		RespChan: make(chan raft.RPCResponse, 1),
	})
}

// isDeposed reports whether the leader of a term has a successor. Raft must answer it, so that it
// learns the new term and steps down.
func isDeposed(log storedLog, term uint64) bool {
	current, err := log.GetUint64(disk.KeyTerm)
	return err == nil && term < current
}

// covers reports whether a replica has all entries of a snapshot that ends with the given
// entry. If the entry is in the log, so are the ones before it, or they are in an older
// snapshot.
func covers(log storedLog, index, term uint64) bool {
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

// introduce lets an unknown candidate take part in an election if its log is newer than this
// replica's, because that log may have the entry that makes it a voter.
//
// Workaround "unknown candidates": the library rejects candidates that it doesn't know as
// voters, but its list of members may be outdated. If another voter is down, nobody might get a
// majority. The library checks only the id in the header, so introduce replaces it with that of
// a known voter. The vote is saved under the header's address, which is the candidate's id (see
// EncodePeer).
func (t *transport) introduce(h *raft.RPCHeader, lastIndex, lastTerm uint64, servers []raft.Server) {
	voters := slices.DeleteFunc(slices.Clone(servers), func(s raft.Server) bool { return s.Suffrage != raft.Voter })
	if len(voters) == 0 || slices.ContainsFunc(voters, func(s raft.Server) bool { return string(s.ID) == string(h.ID) }) {
		return
	}
	last, err := t.store.LastIndex()
	if err != nil || last == 0 {
		return
	}
	var e raft.Log
	if err := t.store.GetLog(last, &e); err != nil || lastTerm < e.Term || lastTerm == e.Term && lastIndex <= last {
		return
	}
	h.ID = []byte(voters[0].ID)
}

var (
	errLost     = errors.New("this replica has lost its data and can't answer yet")
	errDiskFull = errors.New("this node's disk is almost full")
)

// refuse returns why the replica must not answer a call from another node, or nil.
func (r *Replica) refuse(command any) error {
	switch {
	case mustIgnore(r.Loss(), command): // workarounds "votes without a log" and "old members"
		return errLost
	case r.DiskFull() && needsSpace(command):
		return errDiskFull
	}
	return nil
}

// needsSpace reports whether a call makes the replica write more than its vote.
func needsSpace(command any) bool {
	if c, ok := command.(*raft.AppendEntriesRequest); ok {
		return len(c.Entries) > 0
	}
	_, ok := command.(*raft.InstallSnapshotRequest)
	return ok
}

// mustIgnore reports whether a replica must not answer a request from another node after a loss.
func mustIgnore(l *disk.Loss, command any) bool {
	if l == nil {
		return false
	}
	switch c := command.(type) {
	case *raft.AppendEntriesRequest:
		return l.Index == 0 || c.Term < l.Term
	case *raft.InstallSnapshotRequest:
		return l.Index == 0 || c.Term < l.Term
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

package replica

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/raftnode/mesh"
)

// transport is a group's connection to the other nodes: the Raft library's own transport, with
// workarounds for problems in the library. raftnode/README.md lists them by name.
type transport struct {
	*raft.NetworkTransport
	transportConfig
	copyingUntil atomic.Pointer[time.Time] // see copying
	election     atomic.Pointer[election]  // the last one in which this replica was a candidate
	followers    followers
	pipelines    atomic.Int32 // that are open

	rpcs         chan raft.RPC // incoming calls for the group's Raft
	betweenCalls chan func()   // see between
	ctx          context.Context
	cancel       context.CancelFunc
	incoming     sync.WaitGroup
}

// transportConfig is what a transport needs from its replica.
type transportConfig struct {
	store     storedLog
	snapshots raft.SnapshotStore
	checkCall func(command any) error // returns why the replica must not answer a call, or nil
	servers   func() []raft.Server    // the group's members
	committed func() uint64           // the library's commit index
	lastIndex func() uint64           // the end of the log, as far as the library knows
	leadsIn   func(term uint64) bool
	shards    func() int // see [Config.Shards]
	// isShard lets followers pause, and cover entries. The catalog's changes wait for all nodes, and a start replays them.
	isShard bool

	checkCommitted func(*raft.AppendEntriesRequest) error
	makeSpace      func(bytes uint64) error // for a leader's snapshot

	onOverlap       func()                   // a call has started before the one before it was answered
	onStored        func(term, index uint64) // a follower has confirmed entries
	onHeartbeat     func(term uint64)
	onTimeout       func()                  // the library has started an election by itself
	reviewCandidate func(command any) error // may change a request for a vote, or reject it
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

// newTransport returns the transport of a group. Call serve to receive calls.
func newTransport(cfg transportConfig, network *raft.NetworkTransport) *transport {
	t := &transport{
		NetworkTransport: network, transportConfig: cfg, rpcs: make(chan raft.RPC), betweenCalls: make(chan func()),
	}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	return t
}

// Close may be called more than once.
func (t *transport) Close() error {
	t.cancel()
	t.incoming.Wait()
	return t.NetworkTransport.Close()
}

// EncodePeer identifies a node by its member id.
//
// Workaround "votes by address": the library saves the result as the candidate that it voted
// for. It must be the member id, because another node may take over the address.
func (t *transport) EncodePeer(id raft.ServerID, _ raft.ServerAddress) []byte { return []byte(id) }

// SetHeartbeatHandler ignores the handler.
//
// Workaround "late heartbeats": the library's handler runs concurrently with Raft's main
// goroutine, and a late heartbeat could reset the node's term. Without the handler, the main
// goroutine processes heartbeats.
func (t *transport) SetHeartbeatHandler(func(raft.RPC)) {}

func (t *transport) RequestVote(id raft.ServerID, target raft.ServerAddress,
	args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	target = addressWithID(id, target)
	return t.electionOf(args).ask(t.ctx, &resp.Granted, func() error {
		return t.NetworkTransport.RequestVote(id, target, args, resp)
	})
}

func (t *transport) RequestPreVote(id raft.ServerID, target raft.ServerAddress,
	args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	target = addressWithID(id, target)
	return t.electionOf(args).ask(t.ctx, &resp.Granted, func() error {
		return t.NetworkTransport.RequestPreVote(id, target, args, resp)
	})
}

// askPreVote reports whether a voter would vote for a candidate in a term. A voter with possible log loss counts
// as a no.
func (t *transport) askPreVote(voter raft.Server, term uint64, c candidate) bool {
	args := &raft.RequestPreVoteRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(c.id), Addr: t.EncodePeer(c.id, "")},
		Term:      term, LastLogIndex: c.last.index, LastLogTerm: c.last.term,
	}
	var resp raft.RequestPreVoteResponse
	err := retryIfClosed(func() error {
		return t.NetworkTransport.RequestPreVote(voter.ID, addressWithID(voter.ID, voter.Address), args, &resp)
	})
	return err == nil && resp.Granted
}

func (t *transport) TimeoutNow(id raft.ServerID, target raft.ServerAddress,
	args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	target = addressWithID(id, target)
	return retryIfClosed(func() error { return t.NetworkTransport.TimeoutNow(id, target, args, resp) })
}

// addressWithID adds the member id to an address, so that any other node there rejects the call.
//
// Workaround "reused addresses": if a node's address is not known, for example because the node
// was just removed, the library uses the address at which it joined. Another node may have it
// by now, and must not get a snapshot that was meant for the old one.
func addressWithID(id raft.ServerID, target raft.ServerAddress) raft.ServerAddress {
	return raft.ServerAddress(mesh.AddrOf(string(id), string(target)))
}

// retryIfClosed repeats a call if the peer had closed the connection.
//
// Workaround "dead connections": the library doesn't check the idle connections in its pool.
// After the peer restarts, each of them fails one call. That could be a vote or a
// transfer.
func retryIfClosed(call func() error) (err error) {
	for range pooledConns + 1 {
		if err = call(); !isConnClosed(err) {
			break
		}
	}
	return err
}

// isConnClosed reports whether a call failed because the other side closed the connection.
func isConnClosed(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, syscall.EPIPE) || errors.Is(err, syscall.ECONNRESET)
}

// storedLog is the part of a [disk.LogStore] that a transport uses.
type storedLog interface {
	FirstIndex() (uint64, error)
	LastIndex() (uint64, error)
	GetLog(index uint64, entry *raft.Log) error
	GetUint64(key []byte) (uint64, error)
	CapAtDurable(index uint64) uint64
	CapAtWritten(index uint64) uint64
	Flush(ctx context.Context) error
	DefersSyncs() bool
	Sync() error
	MayHaveLostLog() bool
}

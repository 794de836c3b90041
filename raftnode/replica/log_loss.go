package replica

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// A replica has possible log loss if its machine stopped, or its volume was detached, while the end of its log was
// unsynced. It may have lost entries that it confirmed, so its vote doesn't show that a candidate has them. Until it
// has caught up, one rule applies:
//
//	The vote of a replica with possible log loss, even for itself, counts only if every voter agrees.
//
// If there is a majority without it, the replica has no say. Otherwise, the group waits for all its voters, and only
// the best log can win. See docs/decisions/0028.

// MayHaveLostLog reports whether the replica may have lost entries that it confirmed.
func (r *Replica) MayHaveLostLog() bool { return r.log.MayHaveLostLog() }

// MarkCaughtUp ends [Replica.MayHaveLostLog]. Call it when the replica has an entry that was proposed and committed after its
// start, because it then has all earlier ones.
func (r *Replica) MarkCaughtUp() error { return r.log.MarkCaughtUp() }

// qualifyVote makes a replica with possible log loss answer a candidate with errPossibleLogLoss if it agrees. A
// candidate that doesn't know the rule takes that for a rejection.
func (t *transport) qualifyVote(rpc *raft.RPC) {
	if !t.store.MayHaveLostLog() {
		return
	}
	candidate, fromRaft := rpc.RespChan, make(chan raft.RPCResponse, 1)
	rpc.RespChan = fromRaft
	t.incoming.Go(func() {
		select {
		case answer := <-fromRaft:
			vote, _ := answer.Response.(*raft.RequestVoteResponse)
			preVote, _ := answer.Response.(*raft.RequestPreVoteResponse)
			if vote != nil && vote.Granted || preVote != nil && preVote.Granted {
				answer.Error = errPossibleLogLoss
			}
			candidate <- answer
		case <-t.ctx.Done():
		}
	})
}

// election is one round in which this replica asks the other voters for their votes or pre-votes.
type election struct {
	request            any // the library sends the same one to all voters
	voters             int // this replica included
	hasNonvoters       bool
	selfMayHaveLostLog bool
	unanimous          chan struct{} // closed when every voter has agreed

	mu             sync.Mutex // guards the counts
	sure           int        // votes of replicas that have all their entries
	mayHaveLostLog int
	damaged        int // replicas that are there, but have lost their whole log
}

// electionOf returns the election that a request belongs to.
func (t *transport) electionOf(request any) *election {
	last := t.election.Load()
	if last != nil && last.request == request {
		return last
	}
	e := &election{request: request, selfMayHaveLostLog: t.store.MayHaveLostLog(), unanimous: make(chan struct{})}
	for _, s := range t.servers() {
		if s.Suffrage == raft.Voter {
			e.voters++
		} else {
			e.hasNonvoters = true
		}
	}
	if e.selfMayHaveLostLog {
		e.mayHaveLostLog++
	} else {
		e.sure++
	}
	if !t.election.CompareAndSwap(last, e) {
		return t.electionOf(request)
	}
	if vote, ok := request.(*raft.RequestVoteRequest); ok && !vote.LeadershipTransfer {
		t.onTimeout()
	}
	return e
}

// ask runs call, which asks one voter and sets granted. If that voter or this replica has possible log loss, ask holds
// the vote back until all voters have agreed, and fails if they don't.
func (e *election) ask(ctx context.Context, granted *bool, call func() error) error {
	switch err := retryIfClosed(call); {
	case isRemote(err, errPossibleLogLoss):
		e.count(&e.mayHaveLostLog)
	case isRemote(err, errUnderRepair) && !e.hasNonvoters: // a nonvoter may have entries that only it had on disk
		e.count(&e.damaged)
		return err
	case err != nil || !*granted:
		return err
	default:
		if e.count(&e.sure); !e.selfMayHaveLostLog {
			return nil
		}
	}
	select {
	case <-e.unanimous:
		return nil
	case <-time.After(transportTimeout):
	case <-ctx.Done():
	}
	return errPossibleLogLoss
}

func (e *election) count(votes *int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	*votes++
	if e.sure+e.mayHaveLostLog+e.damaged == e.voters {
		close(e.unanimous)
	}
}

// isRemote reports whether another replica answered with want. Only its text crosses the network.
func isRemote(err, want error) bool { return err != nil && err.Error() == want.Error() }

// MayHaveLostEntries reports whether this leader won an election in which a majority was missing entries, or might have
// been. Entries that only such a majority had are lost.
func (r *Replica) MayHaveLostEntries() bool {
	e := r.transport.election.Load()
	if e == nil || len(r.Voters()) == 1 { // a lone voter asks nobody
		return r.MayHaveLostLog()
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.mayHaveLostLog+e.damaged > e.voters/2
}

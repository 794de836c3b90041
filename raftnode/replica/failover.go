package replica

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/internal/util/backoff"
	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/raftnode/member"
)

// The library replaces a leader after one to three election timeouts. A follower does it sooner:
//
//  1. Its [detector] finds that the leader has exited, or has been unresponsive for too long.
//  2. It asks the other voters for a pre-vote. They agree only if they have lost the leader too, and know no better
//     candidate. So neither a node that wakes up nor a single broken link causes an election.
//  3. Once a majority agrees, it stands for election.
//
// None of this matters for safety. If it fails, the library's own timeouts still apply. See docs/decisions/0038.

const (
	// canvassEvery is how soon a follower asks a voter again. It is also the head start of each voter over the next.
	canvassEvery = 10 * time.Millisecond
	// fitterHeadStart is that of a fitter voter. It must cover the time by which two followers differ in noticing a silence.
	fitterHeadStart = 150 * time.Millisecond
	// canvassTimeouts is the number of election timeouts after which a follower leaves the election to the library.
	canvassTimeouts = 2
)

// NoteExit reacts to a node whose process has exited. If that node is the leader, the group elects another at once.
func (r *Replica) NoteExit(id member.ID) {
	term := r.Term() // read this first, or it could be the term of the next leader
	if r.Leader() != id || !r.detector.recordExit(term) {
		return
	}
	r.cfg.Logger.Info("the leader's process has exited", "leader", id)
	select {
	case r.leaderExited <- struct{}{}:
	default:
	}
}

// lostLeader returns why this replica has given up on its leader, or "" if it hasn't.
func (r *Replica) lostLeader() Cause {
	if r.IsLeader() {
		return ""
	}
	return r.detector.verdict(r.Term(), r.LastContact())
}

// watchForSilence replaces a leader that has been unresponsive for too long, until ctx ends.
func (r *Replica) watchForSilence(ctx context.Context) {
	var handled time.Time
	for ctx.Err() == nil {
		contact, patience := r.LastContact(), r.detector.patience()
		isSilent := func() bool { return r.LastContact().Equal(contact) && !r.IsLeader() }
		if contact.Equal(handled) || r.IsLeader() {
			_ = backoff.Sleep(ctx, patience*3/4)
		} else if lasts(ctx, contact, patience, isSilent) {
			term, leader := r.Term(), r.Leader()
			r.detector.recordSilence(contact)
			r.replaceLeader(ctx)
			handled = contact
			if poll.Within(ctx, patience/2, canvassEvery, func() bool { return r.Term() > term }) {
				r.cfg.OnSilentLeader(leader)
			}
		}
	}
}

// watchForExits replaces a leader whose process has exited, until ctx ends.
func (r *Replica) watchForExits(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.leaderExited:
			r.replaceLeader(ctx)
		}
	}
}

// replaceLeader tries to become the leader, for as long as the old one is lost and no election has begun.
func (r *Replica) replaceLeader(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, canvassTimeouts*r.cfg.ElectionTimeout)
	defer cancel()
	term, leader := r.Term(), r.Leader()
	isNeeded := func() bool { return r.Term() == term && r.raft.State() == raft.Follower && r.lostLeader() != "" }
	if r.checkStanding() != nil || backoff.Sleep(ctx, r.headStartOfOthers(leader)) != nil {
		return
	}
	_ = poll.Until(ctx, canvassEvery, func() bool {
		// A replica that is busy with its own disk hears nothing, and could not lead.
		if !r.transport.between(ctx, isNeeded) {
			return true
		}
		last, err := r.transport.lastEntry()
		self := candidate{raft.ServerID(r.cfg.MemberID), last}
		if err != nil || !r.favorite.volunteer(self, r.detector.patience()) {
			return false
		}
		isFavorite := func() bool { return isNeeded() && r.favorite.is(self) }
		if !r.canvass(ctx, term+1, self, raft.ServerID(leader), isFavorite) {
			return false
		}
		cause := cmp.Or(r.lostLeader(), LeaderSilent)
		return r.campaignIf(ctx, cause, isFavorite)
	})
}

// headStartOfOthers returns how long this replica waits before it tries to replace a leader.
func (r *Replica) headStartOfOthers(leader member.ID) (wait time.Duration) {
	own := r.cfg.Fitness(r.cfg.MemberID)
	for _, id := range r.Voters() {
		switch order := r.cfg.Fitness(id).Compare(own); {
		case id == leader:
		case order < 0:
			wait = max(wait, fitterHeadStart)
		case order == 0 && id < r.cfg.MemberID:
			wait += canvassEvery
		}
	}
	return wait
}

// canvass reports whether a majority would vote for self in a term. It asks for as long as goOn returns true.
func (r *Replica) canvass(ctx context.Context, term uint64, self candidate, leader raft.ServerID, goOn func() bool) bool {
	ctx, cancel := context.WithTimeout(ctx, r.detector.patience())
	defer cancel()
	voters := votersAmong(r.raftServers())
	agreed := make(chan struct{}, len(voters))
	for _, voter := range voters {
		if voter.ID == self.id || voter.ID == leader {
			continue
		}
		go poll.Until(ctx, canvassEvery, func() bool { // a call to an unresponsive voter outlasts the canvass
			if !goOn() {
				cancel()
			} else if r.transport.askPreVote(voter, term, self) {
				agreed <- struct{}{}
				return true
			}
			return false
		})
	}
	for range majorityOf(voters) - 1 {
		select {
		case <-agreed:
		case <-ctx.Done():
			return false
		}
	}
	return true
}

var errBetterCandidate = errors.New("a better candidate has asked for this vote")

// reviewCandidate lets the library answer a candidate as if it knew no leader, if this replica has lost its own.
// The library must be idle.
func (r *Replica) reviewCandidate(command any) error {
	if r.lostLeader() == "" {
		return nil
	}
	switch args := command.(type) {
	case *raft.RequestVoteRequest:
		args.LeadershipTransfer = true
	case *raft.RequestPreVoteRequest:
		c := candidate{raft.ServerID(args.ID), position{args.LastLogTerm, args.LastLogIndex}}
		if own, err := r.transport.lastEntry(); err != nil || c.last.compare(own) < 0 {
			return err // the library rejects a shorter log
		}
		if !r.favorite.support(c, r.detector.patience()) {
			return errBetterCandidate
		}
		if leader, _ := r.raft.LeaderWithID(); leader != "" {
			args.Addr = []byte(leader) // the library makes an exception for the leader's address
		}
	}
	return nil
}

// candidate is a voter that wants to replace a lost leader.
type candidate struct {
	id   raft.ServerID
	last position
}

// outranks reports whether c has the longer log, or else the lower id.
func (c candidate) outranks(other candidate) bool {
	return cmp.Or(c.last.compare(other.last), cmp.Compare(other.id, c.id)) > 0
}

// favorite is the candidate that a replica supports for now. If two stood at once, they could split the votes, and the
// library would wait for an election timeout.
type favorite struct {
	mu sync.Mutex
	candidate
	until time.Time
}

// support makes c the favorite for a time, unless a better candidate is.
func (f *favorite) support(c candidate, d time.Duration) bool { return f.choose(c, d, c.outranks) }

// volunteer makes this replica the favorite for a time, unless another one is. That one may be standing already.
func (f *favorite) volunteer(self candidate, d time.Duration) bool {
	return f.choose(self, d, func(candidate) bool { return false })
}

func (f *favorite) choose(c candidate, d time.Duration, replaces func(candidate) bool) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.id != c.id && time.Now().Before(f.until) && !replaces(f.candidate) {
		return false
	}
	f.candidate, f.until = c, time.Now().Add(d)
	return true
}

func (f *favorite) is(c candidate) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.candidate == c
}

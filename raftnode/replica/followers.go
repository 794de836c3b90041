package replica

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/internal/pipeline/pace"
)

// followers is what a leader has learned from the answers to its calls. The library keeps that to itself.
type followers struct {
	mu   sync.Mutex
	term uint64
	byID map[raft.ServerID]progress
}

// progress describes one follower in one term.
type progress struct {
	id       raft.ServerID
	stored   uint64    // the last index that it has confirmed
	askedAt  time.Time // when the newest call was sent that it has answered as a follower
	failing  bool      // a call has failed, and it has answered no heartbeat since
	failedAt time.Time // the last time that any call has failed, as one does after a restart

	sent         uint64        // the last index in the newest call with entries
	writingSince time.Time     // since when it has had entries to confirm, and confirmed none; zero if it has none
	lastWrite    time.Duration // how long it took to confirm the last entries
	callBytes    int           // see nextCallBytes

	heartbeats, writes pace.Floor // how long it needs at least to answer a heartbeat, and a call with entries
}

// in returns the progress of a follower in a term.
func (f *followers) in(term uint64, id raft.ServerID) progress {
	f.mu.Lock()
	defer f.mu.Unlock()
	if term != f.term {
		return progress{}
	}
	return f.byID[id]
}

// latest returns the progress of a follower in the last term in which this node has called anyone.
func (f *followers) latest(id raft.ServerID) progress {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.byID[id]
}

// update changes the progress of a follower, unless a later term has begun.
func (f *followers) update(term uint64, id raft.ServerID, change func(*progress)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if term < f.term {
		return
	}
	if term > f.term || f.byID == nil {
		f.term, f.byID = term, map[raft.ServerID]progress{}
	}
	p := f.byID[id]
	p.id = id
	change(&p)
	f.byID[id] = p
}

// recordCall records that a call to a follower starts now.
func (f *followers) recordCall(id raft.ServerID, args *raft.AppendEntriesRequest) {
	if len(args.Entries) > 0 {
		f.update(args.Term, id, func(p *progress) {
			p.sent, p.writingSince = lastIndexOf(args), cmp.Or(p.writingSince, time.Now())
		})
	}
}

// recordAnswer records the end of a call.
func (f *followers) recordAnswer(id raft.ServerID, args *raft.AppendEntriesRequest, start time.Time,
	resp *raft.AppendEntriesResponse, err error) {
	f.update(args.Term, id, func(p *progress) {
		if err != nil {
			p.failing, p.callBytes = p.failing || !isHeartbeat(args), 0
			p.stored, p.failedAt = 0, time.Now() // with deferred syncs, a restart can lose entries
			return
		}
		if resp.Term > args.Term { // it follows another leader
			*p = progress{id: id}
			return
		}
		if start.After(p.askedAt) {
			p.askedAt = start
		}
		took := time.Since(start)
		if isHeartbeat(args) {
			p.failing = false
			p.heartbeats.Add(took)
		} else if resp.Success {
			p.stored = lastIndexOf(args)
		}
		if len(args.Entries) == 0 {
			return
		}
		p.writingSince, p.lastWrite, p.callBytes = time.Time{}, took, nextCallBytes(args, took)
		p.writes.Add(took)
		if resp.Success && p.stored < p.sent { // it goes on with the next call in a pipeline
			p.writingSince = time.Now()
		}
	})
}

func lastIndexOf(args *raft.AppendEntriesRequest) uint64 {
	return args.PrevLogEntry + uint64(len(args.Entries))
}

func isHeartbeat(args *raft.AppendEntriesRequest) bool { return lastIndexOf(args) == 0 }

// confirmedAt returns the last time at which a majority of the voters is known to have followed self in a term.
func (f *followers) confirmedAt(term uint64, self raft.ServerID, voters []raft.Server) time.Time {
	if len(voters) == 0 {
		return time.Time{}
	}
	times := make([]time.Time, len(voters))
	for i, v := range voters {
		times[i] = f.in(term, v.ID).askedAt
		if v.ID == self {
			times[i] = time.Now()
		}
	}
	slices.SortFunc(times, time.Time.Compare)
	return times[len(voters)-majorityOf(voters)]
}

// quick returns the voters that have answered within answerTime and write within writeTime.
func (f *followers) quick(term uint64, voters []raft.Server, answerTime, writeTime time.Duration) (list []progress) {
	for _, v := range voters {
		p := f.in(term, v.ID)
		answers := !p.failing && time.Since(p.askedAt) < answerTime
		hangs := !p.writingSince.IsZero() && time.Since(p.writingSince) >= writeTime
		if answers && !hangs && p.lastWrite < writeTime {
			list = append(list, p)
		}
	}
	return list
}

func votersAmong(servers []raft.Server) []raft.Server {
	return slices.DeleteFunc(slices.Clone(servers), func(s raft.Server) bool { return s.Suffrage != raft.Voter })
}

func majorityOf(voters []raft.Server) int { return len(voters)/2 + 1 }

package sim

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/cluster-test/check"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/wire"
)

// This file checks the promise of --fsync-interval: an applied entry is lost only if a majority of the machines lost
// power within their intervals, and no replica continues with it. It then takes the lost entries out of the run, so
// that package check can judge the rest as usual.

// powerRecord is what happened to the machines and their logs.
type powerRecord struct {
	fewestVoters int       // only for the main goroutine
	outages      []*outage // likewise

	lastOfCatalog atomic.Pointer[entryID] // the newest entry that any replica has applied

	mu        sync.Mutex // guards the rest
	terms     map[logTerm]termStart
	appliedAt map[entryID]time.Time // when the first replica applied an entry
}

type logTerm struct {
	group uint32
	term  uint64
}

// termStart is the index of a term's first entry, and the term of the entry before it.
type termStart struct{ index, termBefore uint64 }

type entryID struct {
	logTerm
	index uint64
}

func idOf(e check.Entry) entryID { return entryID{logTerm{e.Group, e.Term}, e.Index} }

// outage says that a machine may have lost the entries that were applied between two times.
type outage struct {
	node     *node
	groups   []uint32  // that it had
	from, to time.Time // to is zero until the node has started again
}

// countedFor is how long after its restart a node's earlier confirmation may still complete a majority. By then, a
// leader has either sent the entry again or stepped down.
const countedFor = 5 * time.Second

func newPowerRecord(nodes int) *powerRecord {
	return &powerRecord{fewestVoters: nodes, terms: map[logTerm]termStart{}, appliedAt: map[entryID]time.Time{}}
}

// cut takes the power from a machine whose process has ended.
func (p *powerRecord) cut(n *node) {
	groups := n.disk.groups()
	n.disk.change(func(d *drive) {
		for _, group := range groups {
			d.logs[group].entries.CutPower(d.rng)
		}
		d.nodeFile.CutPower(d.rng)
		d.boots++
		if last := n.proc; last != nil && last.fsyncInterval > 0 {
			// An entry can just miss one sync, and then has to wait for the next.
			from := last.stopped.Add(-last.fsyncInterval - 2*d.slowest)
			p.outages = append(p.outages, &outage{node: n, groups: groups, from: from})
		}
		d.slowest = 0
	})
}

// damaged notes that a node has lost its whole log, and its vote until it is repaired.
func (p *powerRecord) damaged(n *node) {
	p.outages = append(p.outages, &outage{node: n, groups: n.disk.groups()})
	p.shrink()
}

func (p *powerRecord) shrink() { p.fewestVoters = max(2, p.fewestVoters-1) }

func (p *powerRecord) restarted(n *node) {
	for _, o := range p.outages {
		if o.node == n && o.to.IsZero() {
			o.to = time.Now().Add(countedFor)
		}
	}
}

func (p *powerRecord) termStarted(group uint32, first *raft.Log, termBefore uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.terms[logTerm{group, first.Term}] = termStart{first.Index, termBefore}
}

// applied records that a replica has applied an entry, and reports whether it is the first.
func (p *powerRecord) applied(e check.Entry) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, ok := p.appliedAt[idOf(e)]; ok {
		return false
	}
	p.appliedAt[idOf(e)] = time.Now()
	if e.Group == 0 {
		p.lastOfCatalog.Store(new(idOf(e)))
	}
	return true
}

// lostEntries returns the applied entries that the newest log of their group doesn't have.
func (p *powerRecord) lostEntries() map[entryID]time.Time {
	newest := map[uint32]uint64{} // term by group
	for id := range p.appliedAt {
		newest[id.group] = max(newest[id.group], id.term)
	}
	lost := map[entryID]time.Time{}
	for id, at := range p.appliedAt {
		if !p.hasEntry(newest[id.group], id) {
			lost[id] = at
		}
	}
	return lost
}

// hasEntry reports whether the leader of a term has an entry in its log.
func (p *powerRecord) hasEntry(term uint64, id entryID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	end := id.index + 1
	for term > id.term {
		start := p.terms[logTerm{id.group, term}]
		term, end = start.termBefore, start.index
	}
	return term == id.term && id.index < end
}

// mayLose reports whether a majority of a group lost power too soon after an entry was applied.
func (p *powerRecord) mayLose(group uint32, appliedAt time.Time) bool {
	nodes := map[*node]bool{}
	for _, o := range p.outages {
		if slices.Contains(o.groups, group) && !appliedAt.Before(o.from) && (o.to.IsZero() || appliedAt.Before(o.to)) {
			nodes[o.node] = true
		}
	}
	return len(nodes) > p.fewestVoters/2
}

// forgetLostEntries checks that all losses are allowed. It removes the lost entries from the replicas, and turns the
// answers that came from them into unknown outcomes. It returns how many answers these are.
func (w *world) forgetLostEntries() (answers int) {
	lost := w.power.lostEntries()
	if factor := w.voters.factor; factor > 0 {
		w.power.fewestVoters = min(w.power.fewestVoters, factor)
	}
	timestamps := map[logPlace][]uint64{}
	for _, r := range w.replicas {
		tainted := map[uint32]entryID{} // by group: a lost entry in this process's state
		r.Entries = slices.DeleteFunc(r.Entries, func(e check.Entry) bool {
			if e.Afresh {
				delete(tainted, e.Group)
			}
			if _, isLost := lost[idOf(e)]; isLost {
				tainted[e.Group] = idOf(e)
				_, timestamp, _, _ := header.Open(e.Data)
				timestamps[logPlace{e.Group, e.Index}] = append(timestamps[logPlace{e.Group, e.Index}], timestamp)
				return true
			}
			if id, ok := tainted[e.Group]; ok {
				delete(tainted, e.Group)
				w.t.Errorf("replicas differ: %s continued after %+v, which the others don't have", r.Node, id)
			}
			return false
		})
	}
	var times []int64 // on the journal's clock
	for id, at := range lost {
		if id.group == 0 || !w.power.mayLose(id.group, at) {
			w.t.Errorf("%+v was applied at %s and is lost, but no majority lost power then",
				id, at.Format("15:04:05.000"))
			return 0
		}
		times = append(times, int64(at.Sub(w.start)))
	}
	if len(lost) > 0 { // they may have had reports of takes from memory
		w.load.Journal.History().Reported = 0
	}
	for _, op := range w.load.Journal.History().Ops {
		if op.Outcome == check.Done && isFromLostEntry(op, timestamps, times) {
			op.Outcome, op.Answer, op.Return = check.Unknown, nil, check.Forever
			answers++
		}
	}
	return answers
}

type logPlace struct {
	group uint32
	index uint64
}

// isFromLostEntry reports whether an answer may come from one of the lost entries, which have these timestamps and were
// applied at these times.
func isFromLostEntry(op *check.Op, timestamps map[logPlace][]uint64, times []int64) bool {
	if op.Kind.ChangesCredits() { // it has waited for the disks
		return false
	}
	c := op.Answer.Commit
	if c == nil || op.Kind == wire.Reset { // the answer names no place
		return slices.ContainsFunc(times, func(at int64) bool { return op.Call <= at && at <= op.Return })
	}
	lost := timestamps[logPlace{c.Shard, c.Index}]
	return slices.Contains(lost, c.TimeNS) || op.Stale && len(lost) > 0
}

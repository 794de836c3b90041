package membucket

import (
	"container/heap"
	"time"
)

// schedule arranges a check of e at the given time. e.mu may be held.
func (t *Table) schedule(e *entry, at int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	heap.Push(&t.checks, check{at, e})
	t.setTimer()
}

// setTimer makes sure that tick runs when the next check is due. t.mu is held.
func (t *Table) setTimer() {
	if len(t.checks) == 0 || t.closed {
		return
	}
	if at := t.checks[0].at; t.timerAt == 0 || at < t.timerAt {
		t.stopTimer()
		t.timerAt = at
		t.stopTimer = t.cfg.Clock.AfterFunc(time.Duration(max(0, at-t.now())), t.tick)
	}
}

// tick runs the checks that are due: it renews and returns leases, syncs buckets, and removes idle entries.
func (t *Table) tick() {
	now := t.now()
	t.mu.Lock()
	var due []*entry
	for len(t.checks) > 0 && t.checks[0].at <= now {
		due = append(due, heap.Pop(&t.checks).(check).e)
	}
	t.mu.Unlock()
	for _, e := range due {
		if at := e.check(now); at != 0 {
			t.schedule(e, max(at, now+1))
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.timerAt = 0
	t.setTimer()
}

// check says when to check an entry.
type check struct {
	at int64
	e  *entry
}

// checkQueue is a heap of checks, ordered by time.
type checkQueue []check

func (q checkQueue) Len() int           { return len(q) }
func (q checkQueue) Less(i, j int) bool { return q[i].at < q[j].at }
func (q checkQueue) Swap(i, j int)      { q[i], q[j] = q[j], q[i] }
func (q *checkQueue) Push(x any)        { *q = append(*q, x.(check)) }

func (q *checkQueue) Pop() any {
	last := (*q)[len(*q)-1]
	(*q)[len(*q)-1] = check{}
	*q = (*q)[:len(*q)-1]
	return last
}

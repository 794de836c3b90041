// Package denials stores a node's denials in files of bounded size and age and lets them be searched.
package denials

import (
	"context"
	"iter"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/cluster/fair"
)

const (
	// flushEvery limits how much a crash can lose.
	flushEvery = 10 * time.Second
	// fileBytes is the size at which a new file is started.
	fileBytes = 256 << 10
	// maxAge is how long records are kept, because their keys may be personal data.
	maxAge = 30 * day
	day    = 24 * time.Hour

	// These bound the work between two flushes. Any further denials are only counted.
	// Small batches ignore maxOps: recording them is cheap compared with serving them.
	maxRecords = 2_000  // slots per policy
	maxOps     = 50_000 // per caller
	smallBatch = 16
)

// Log keeps denials in a directory. Each file is numbered and has one JSON line per record. A
// record without a key counts a policy's unrecorded denials. A Log is safe for concurrent use.
type Log struct {
	dir      string
	maxBytes int64

	flushMu  sync.Mutex // held while pending records move to a file; guards coverage
	coverage coverage

	mu           sync.Mutex // guards the rest
	pending      map[subject]*api.Denial
	slots        map[subject]bool // see [slotOf]
	recordShares fair.Share       // divides the slots among policies
	opShares     fair.Share       // divides the operations until the next flush among callers
}

// subject is what repeated denials have in common. It has no revision, because each ban of any key raises that.
type subject struct {
	policy, key, limit, source string
	size                       int64 // of the limit
	shadowed, overflow         bool
}

func subjectOf(d *api.Denial) subject {
	return subject{d.Policy, d.Key, d.LimitName, d.Source, d.Limit, d.Shadowed, d.Overflow}
}

// slotOf returns what counts against maxRecords. There are only a few sources, so their records share a slot.
func slotOf(d *api.Denial) subject {
	s := subjectOf(d)
	s.source = ""
	return s
}

// NewLog returns a log that uses at most maxBytes in dir. Nothing is written until you call [Log.Open].
func NewLog(dir string, maxBytes int64) *Log {
	l := &Log{dir: dir, maxBytes: maxBytes}
	l.resetPending()
	return l
}

// resetPending starts a new period between two flushes. One policy or caller can use half of a [fair.Share].
func (l *Log) resetPending() {
	l.pending = map[subject]*api.Denial{}
	l.slots = map[subject]bool{}
	l.recordShares = fair.Share{Total: 2 * maxRecords}
	l.opShares = fair.Share{Total: 2 * maxOps}
}

// CanInspect reports whether there is time to inspect every result in a caller's batch. If so, pass its denials to
// [Log.Add]. If not, pass their count to [Log.AddUnrecorded]. ops is the size of the batch.
func (l *Log) CanInspect(caller uint64, ops int) bool {
	if ops <= smallBatch {
		return true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.opShares.Take(caller, ops)
}

// Add records denials. It does not retain references to the caller's memory.
func (l *Log) Add(now time.Time, denials iter.Seq[*api.Denial]) {
	now = now.UTC().Truncate(time.Millisecond)
	l.mu.Lock()
	defer l.mu.Unlock()
	for d := range denials {
		l.add(now, d, 1)
	}
}

// AddRepeated is like [Log.Add] for a denial that a caller has repeated some times.
func (l *Log) AddRepeated(now time.Time, d *api.Denial, count uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.add(now.UTC().Truncate(time.Millisecond), d, count)
}

func (l *Log) add(now time.Time, d *api.Denial, count uint64) {
	if !l.slots[slotOf(d)] && !l.recordShares.Take(api.Hash(d.Policy), 1) {
		d = &api.Denial{Policy: d.Policy}
	}
	l.addPending(d, count, now, now)
}

// AddUnrecorded counts denials of a policy without recording their keys.
func (l *Log) AddUnrecorded(now time.Time, policy string, count uint64) {
	now = now.UTC().Truncate(time.Millisecond)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.addPending(&api.Denial{Policy: policy}, count, now, now)
}

// addPending adds count denials to the pending record for d's subject.
func (l *Log) addPending(d *api.Denial, count uint64, first, last time.Time) {
	r := l.pending[subjectOf(d)]
	if r == nil {
		r = new(*d)
		r.First = first
		r.Policy, r.Key, r.LimitName = strings.Clone(d.Policy), strings.Clone(d.Key), strings.Clone(d.LimitName)
		l.pending[subjectOf(r)] = r
		l.slots[slotOf(r)] = true
	}
	if first.Before(r.First) {
		r.First = first
	}
	if last.After(r.Last) {
		r.Last = last
	}
	r.Count += count
}

// Run writes records until ctx ends. While diskLow returns true, they stay in memory. removed returns the
// argument for [Log.NoteRemoved], and passed a time that most of the cluster's clocks have reached.
func (l *Log) Run(
	ctx context.Context, diskLow func() bool, removed func() []string, passed func() time.Time, log *slog.Logger,
) {
	tick := time.Tick(flushEvery)
	for stopping := false; !stopping; {
		select {
		case <-tick:
		case <-ctx.Done():
			stopping = true
		}
		now := time.Now()
		l.NoteRemoved(now, removed())
		if err := l.expire(passed()); err != nil {
			log.Warn("could not delete old denials; takes are not affected", "error", err)
		}
		if diskLow() {
			continue
		}
		openGap := causeCrash
		if stopping {
			openGap = ""
		}
		err := l.flush()
		if err == nil { // otherwise, a crash would lose more than the time since now
			err = l.saveCoverage(now, openGap)
		}
		if err != nil {
			log.Warn("could not write the record of denials; takes are not affected", "error", err)
		}
	}
}

package activity

import (
	"context"
	"iter"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/fair"
)

const (
	// flushEvery limits how much a crash can lose.
	flushEvery = 10 * time.Second
	// fileBytes is the size at which a new file is started.
	fileBytes = 256 << 10

	// These bound the work between two flushes. Any further denials are only counted.
	// Small batches ignore maxOps: recording them is cheap compared with serving them.
	maxRecords = 2_000 // per policy
	maxOps     = 50_000
	smallBatch = 16
)

// Denials keeps denials in a directory. Each file is numbered and has one JSON line per record. A
// record without a key counts the denials that were not recorded. Denials is safe for concurrent use.
type Denials struct {
	dir      string
	maxBytes int64

	flushMu sync.Mutex // held while pending records move to a file

	mu      sync.Mutex // guards the rest
	pending map[subject]*api.Denial
	shares  fair.Share // divides the room in pending among policies
	ops     int        // operations seen since the last flush
}

// subject is what repeated denials have in common.
type subject struct {
	policy, key, limit string
	shadowed           bool
}

func subjectOf(d *api.Denial) subject { return subject{d.Policy, d.Key, d.LimitName, d.Shadowed} }

// NewDenials returns a log of denials that uses at most maxBytes in dir. Nothing is written until you call
// Run.
func NewDenials(dir string, maxBytes int64) *Denials {
	shares := fair.Share{Total: 2 * maxRecords} // one policy can use half
	return &Denials{dir: dir, maxBytes: maxBytes, pending: map[subject]*api.Denial{}, shares: shares}
}

// Add records the denials of a batch with ops operations, of which count were denied. It does not retain
// references to the caller's memory.
func (ds *Denials) Add(now time.Time, ops int, count uint64, denials iter.Seq[*api.Denial]) {
	now = now.UTC().Truncate(time.Millisecond)
	ds.mu.Lock()
	defer ds.mu.Unlock()
	ds.ops += ops
	if ops <= smallBatch || ds.ops <= maxOps {
		for d := range denials {
			if ds.addPending(d, 1, now, now) {
				count--
			}
		}
	}
	if count > 0 { // these were not recorded
		ds.addPending(&api.Denial{}, count, now, now)
	}
}

// addPending adds count denials to the pending record for d's subject. It returns false if that needs a new
// record and d's policy has used up its share.
func (ds *Denials) addPending(d *api.Denial, count uint64, first, last time.Time) bool {
	r := ds.pending[subjectOf(d)]
	if r == nil {
		policy := api.Hash(d.Policy)
		if d.Key != "" && !ds.shares.Fits(policy, 1) {
			return false
		}
		ds.shares.Add(policy, 1)
		r = new(*d)
		r.First = first
		r.Policy, r.Key, r.LimitName = strings.Clone(d.Policy), strings.Clone(d.Key), strings.Clone(d.LimitName)
		ds.pending[subjectOf(r)] = r
	}
	if first.Before(r.First) {
		r.First = first
	}
	if last.After(r.Last) {
		r.Last = last
	}
	r.Count += count
	return true
}

// Run writes records until ctx ends. While diskLow returns true, they stay in memory.
func (ds *Denials) Run(ctx context.Context, diskLow func() bool, log *slog.Logger) {
	tick := time.Tick(flushEvery)
	for stopping := false; !stopping; {
		select {
		case <-tick:
		case <-ctx.Done():
			stopping = true
		}
		if diskLow() {
			continue
		}
		if err := ds.flush(); err != nil {
			log.Warn("could not write the record of denials; takes are not affected", "error", err)
		}
	}
}

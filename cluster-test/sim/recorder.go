package sim

import (
	"fmt"
	"sync"
	"time"

	"github.com/rlstore/rlstore/cluster-test/check"
	"github.com/rlstore/rlstore/cluster-test/send"
)

// recorder records what callers see, with real time.
type recorder struct {
	start time.Time

	mu    sync.Mutex // guards the next two
	h     check.History
	wrong []string // violations that package check can't see
}

func (r *recorder) now() int64 { return int64(time.Since(r.start)) }

// returnTime returns the Return of a request that has just ended.
func (r *recorder) returnTime(o check.Outcome) int64 {
	if o == check.Unknown {
		return check.Forever // it may be applied later
	}
	return r.now()
}

func (r *recorder) add(ops ...check.Op) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, op := range ops {
		op.Return = r.returnTime(op.Outcome)
		r.h.Ops = append(r.h.Ops, op)
	}
}

func (r *recorder) edit(e check.Edit, err error) {
	e.Outcome = send.Outcome(err)
	e.Return = r.returnTime(e.Outcome)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.h.Edits = append(r.h.Edits, e)
}

func (r *recorder) report(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.wrong = append(r.wrong, fmt.Sprintf(format, args...))
}

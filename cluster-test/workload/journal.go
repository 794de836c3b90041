package workload

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/check"
	"github.com/rlstore/rlstore/cluster-test/send"
)

// Journal records the requests of all callers. It is safe for concurrent use.
type Journal struct {
	start  time.Time
	serial atomic.Int64

	mu      sync.Mutex // guards the lists of history, but not their elements
	history check.History
}

// NewJournal returns a journal whose clock starts now.
func NewJournal() *Journal {
	return &Journal{start: time.Now(), history: check.History{Started: map[string]int64{}}}
}

// History returns what was recorded. All callers must have ended.
func (j *Journal) History() *check.History { return &j.history }

// Now returns the time on the journal's clock.
func (j *Journal) Now() int64 { return int64(time.Since(j.start)) }

// Started notes that the node with this address has a new process, so the last one's memory is gone.
func (j *Journal) Started(addr string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.history.Started[addr] = j.Now()
}

// unique returns a number that no other call returns.
func (j *Journal) unique() int64 { return j.serial.Add(1) }

// record calls request, which sends ops and adds the results to them, and records them.
func (j *Journal) record(caller int, ops []*check.Op, request func()) {
	call := j.Now()
	for _, op := range ops {
		op.Client, op.Call = caller, call
	}
	request()
	now := j.Now()
	for _, op := range ops {
		op.Return = returnTime(op.Outcome, now)
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.history.Ops = append(j.history.Ops, ops...)
}

// edit calls request, which changes a policy and returns what was stored, and records that.
func (j *Journal) edit(e check.Edit, request func() (*api.Policy, error)) error {
	e.Call = j.Now()
	stored, err := request()
	e.Outcome = send.Outcome(err)
	e.Return = returnTime(e.Outcome, j.Now())
	if err == nil {
		e.Policy = stored
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.history.Edits = append(j.history.Edits, &e)
	return err
}

// list calls request, which lists the usage of a policy, and records the rows unless it fails.
func (j *Journal) list(policy string, parts check.Parts, request func() ([]api.Usage, error)) error {
	call := j.Now()
	rows, err := request()
	if err != nil {
		return err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	listing := &check.Listing{Call: call, Return: j.Now(), Policy: policy, Rows: rows, Parts: parts}
	j.history.Listings = append(j.history.Listings, listing)
	return nil
}

// state records a statement whose last listing has just arrived.
func (j *Journal) state(s *check.Statement) {
	j.mu.Lock()
	defer j.mu.Unlock()
	s.Return, j.history.Statements = j.Now(), append(j.history.Statements, s)
}

func returnTime(outcome check.Outcome, now int64) int64 {
	if outcome == check.Unknown {
		return check.Forever
	}
	return now
}

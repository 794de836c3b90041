package workload

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/check"
	"github.com/rlstore/rlstore/cluster-test/send"
)

// Journal records the requests of one process of callers. Each request is written before it is sent,
// with an unknown outcome, and again with its answer. So if the process is killed, the outcomes of its
// last requests are unknown.
type Journal struct {
	process int
	now     func() int64 // ns
	serial  atomic.Int64

	mu  sync.Mutex // guards out
	out io.Writer
}

// line is a line of a journal. If two have the same number, the second one counts.
type line struct {
	N         int64       `json:"n"`
	Ops       []*check.Op `json:"ops,omitempty"`
	Edit      *check.Edit `json:"edit,omitempty"`
	Violation string      `json:"violation,omitempty"`
}

// NewJournal returns a journal that writes to out. process is a number that is unique in the run. All journals of
// a run need the same clock.
func NewJournal(out io.Writer, process int, now func() int64) *Journal {
	return &Journal{process: process, now: now, out: out}
}

// Report records a violation that package check can't see.
func (j *Journal) Report(format string, args ...any) {
	j.write(line{N: j.unique(), Violation: fmt.Sprintf(format, args...)})
}

// unique returns a number that no other call returns, in any process of the run.
func (j *Journal) unique() int64 { return int64(j.process)<<32 + j.serial.Add(1) }

// record calls request, which sends ops and adds the results to them, and records both.
func (j *Journal) record(caller int, ops []*check.Op, request func()) {
	l := line{N: j.unique(), Ops: ops}
	now := j.now()
	for i := range ops {
		ops[i].Client = caller
		ops[i].Call, ops[i].Return, ops[i].Outcome = now, check.Forever, check.Unknown
	}
	j.write(l)
	request()
	now = j.now()
	for i := range ops {
		if ops[i].Outcome != check.Unknown {
			ops[i].Return = now
		}
	}
	j.write(l)
}

// edit calls request, which changes a policy and returns what was stored, and records both.
func (j *Journal) edit(e check.Edit, request func() (*api.Policy, error)) error {
	l := line{N: j.unique(), Edit: &e}
	e.Call, e.Return, e.Outcome = j.now(), check.Forever, check.Unknown
	j.write(l)
	stored, err := request()
	if e.Outcome = send.Outcome(err); e.Outcome != check.Unknown {
		e.Return = j.now()
	}
	if err == nil {
		e.Policy = stored
	}
	j.write(l)
	return err
}

func (j *Journal) write(l line) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if err := json.NewEncoder(j.out).Encode(l); err != nil {
		panic(fmt.Sprintf("write the journal: %v", err)) // the check needs every request
	}
}

// ReadJournal adds a journal to h, and returns the violations that were reported. The last line can be incomplete.
func ReadJournal(r io.Reader, h *check.History) (violations []string, err error) {
	lines := map[int64]line{}
	for dec := json.NewDecoder(r); ; {
		var l line
		if err := dec.Decode(&l); err == io.EOF || err == io.ErrUnexpectedEOF {
			break
		} else if err != nil {
			return nil, fmt.Errorf("read a journal at byte %d: %w", dec.InputOffset(), err)
		}
		lines[l.N] = l
	}
	for _, n := range slices.Sorted(maps.Keys(lines)) {
		switch l := lines[n]; {
		case l.Violation != "":
			violations = append(violations, l.Violation)
		case l.Edit != nil:
			h.Edits = append(h.Edits, l.Edit)
		default:
			h.Ops = append(h.Ops, l.Ops...)
		}
	}
	return violations, nil
}

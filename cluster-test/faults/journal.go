package main

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/rlstore/rlstore/cluster-test/check"
	"github.com/rlstore/rlstore/cluster-test/send"
)

// journal records the requests of one process of callers. Each request is written before it is sent,
// with an unknown outcome, and again with its answer. So if the process is killed, the outcomes of its
// last requests are unknown.
type journal struct {
	process int
	file    *os.File
	serial  atomic.Int64
}

// line is a line of a journal. If two have the same number, the second one counts.
type line struct {
	N    int64       `json:"n"`
	Ops  []check.Op  `json:"ops,omitempty"`
	Edit *check.Edit `json:"edit,omitempty"`
}

// newJournal creates a journal. process is a number that is unique in the run.
func newJournal(path string, process int) (*journal, error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	return &journal{process: process, file: f}, nil
}

// unique returns a number that no other call returns, in any process of the run.
func (j *journal) unique() int64 { return int64(j.process)<<32 + j.serial.Add(1) }

// record calls request, which sends ops and adds the results to them, and records both.
func (j *journal) record(ops []check.Op, request func()) {
	l := line{N: j.unique(), Ops: ops}
	now := sinceBoot()
	for i := range ops {
		ops[i].Client = j.process
		ops[i].Call, ops[i].Return, ops[i].Outcome = now, check.Forever, check.Unknown
	}
	j.write(l)
	request()
	now = sinceBoot()
	for i := range ops {
		if ops[i].Outcome != check.Unknown {
			ops[i].Return = now
		}
	}
	j.write(l)
}

// recordOne is like record, for a single operation. If there is an error, the answer is nil.
func (j *journal) recordOne(op check.Op, request func(*check.Op) (*check.Answer, error)) (a *check.Answer, err error) {
	ops := []check.Op{op}
	j.record(ops, func() {
		a, err = request(&op)
		send.Conclude(&ops[0], a, err)
	})
	return ops[0].Answer, err
}

// edit records that a policy will be changed. After adding the outcome to e, call returned.
func (j *journal) edit(e *check.Edit) (returned func()) {
	l := line{N: j.unique(), Edit: e}
	e.Call, e.Return, e.Outcome = sinceBoot(), check.Forever, check.Unknown
	j.write(l)
	return func() {
		if e.Outcome != check.Unknown {
			e.Return = sinceBoot()
		}
		j.write(l)
	}
}

func (j *journal) write(l line) {
	b, err := json.Marshal(l)
	if err == nil {
		_, err = j.file.Write(append(b, '\n'))
	}
	if err != nil {
		panic(fmt.Sprintf("write the journal: %v", err)) // the check needs every request
	}
}

func (j *journal) close() error { return j.file.Close() }

// sinceBoot returns the monotonic time, which is the same for all processes.
func sinceBoot() int64 {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &t); err != nil {
		panic(err)
	}
	return t.Nano()
}

// readJournal adds a journal to h. The last line can be incomplete.
func readJournal(r io.Reader, h *check.History) error {
	var lines []line
	at := map[int64]int{}
	dec := json.NewDecoder(r)
	for {
		var l line
		switch err := dec.Decode(&l); {
		case err == io.EOF, err == io.ErrUnexpectedEOF:
			for _, l := range lines {
				h.Ops = append(h.Ops, l.Ops...)
				if l.Edit != nil {
					h.Edits = append(h.Edits, *l.Edit)
				}
			}
			return nil
		case err != nil:
			return fmt.Errorf("read a journal: line %d: %w", len(lines), err)
		}
		if i, ok := at[l.N]; ok {
			lines[i] = l
			continue
		}
		at[l.N] = len(lines)
		lines = append(lines, l)
	}
}

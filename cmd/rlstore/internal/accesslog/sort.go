package accesslog

import (
	"bufio"
	"cmp"
	"container/heap"
	"encoding/binary"
	"fmt"
	"io"
	"iter"
	"os"
	"slices"
)

// runLength is how many requests are sorted in memory: 6 MiB. Merging needs 4 KiB for each run.
const runLength = 1 << 18

// sorter is a stable external merge sort. Its file has one sorted run after another. A request is three uvarints: the
// time since the run's previous request, the key and the cost.
type sorter struct {
	pending []Request
	file    *os.File // nil until a run is full
	ends    []int64  // the offset in file after each run
	size    int64
}

func (s *sorter) add(r Request) error {
	r.arrival = uint32(len(s.pending))
	if s.pending = append(s.pending, r); len(s.pending) < runLength {
		return nil
	}
	return s.writeRun()
}

func (s *sorter) sortPending() {
	slices.SortFunc(s.pending, func(a, b Request) int {
		if a.Time != b.Time {
			return cmp.Compare(a.Time, b.Time)
		}
		return cmp.Compare(a.arrival, b.arrival)
	})
}

func (s *sorter) writeRun() (err error) {
	if s.file == nil {
		if s.file, err = os.CreateTemp("", "rlstore-simulate-"); err != nil {
			return sortError(err)
		}
		os.Remove(s.file.Name()) // so that Ctrl-C leaves nothing behind; if that fails, close does it
	}
	s.sortPending()
	w, previous := bufio.NewWriterSize(s.file, 64<<10), int64(0)
	var b []byte
	for _, r := range s.pending {
		b = binary.AppendUvarint(b[:0], uint64(r.Time-previous))
		b = binary.AppendUvarint(b, uint64(r.Key))
		b = binary.AppendUvarint(b, uint64(r.Cost))
		w.Write(b) // Flush returns the error
		previous, s.size = r.Time, s.size+int64(len(b))
	}
	s.pending, s.ends = s.pending[:0], append(s.ends, s.size)
	return sortError(w.Flush())
}

func sortError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("can't sort the requests in a temporary file: %w; "+
		"set TMPDIR to a directory with room for 10 bytes per line", err)
}

func (s *sorter) close() {
	if s.file != nil {
		s.file.Close()
		os.Remove(s.file.Name())
	}
}

func (s *sorter) all() iter.Seq2[Request, error] {
	return func(yield func(Request, error) bool) {
		if s.file != nil {
			if err := s.merge(yield); err != nil {
				yield(Request{}, err)
			}
			return
		}
		s.sortPending()
		for _, r := range s.pending {
			if !yield(r, nil) {
				return
			}
		}
	}
}

func (s *sorter) merge(yield func(Request, error) bool) error {
	if err := s.writeRun(); err != nil {
		return err
	}
	var runs runHeap // each starts before its first request, at time 0
	start := int64(0)
	for i, end := range s.ends {
		runs = append(runs, &run{number: i, rest: bufio.NewReader(io.NewSectionReader(s.file, start, end-start))})
		start = end
	}
	for len(runs) > 0 {
		r := runs[0]
		if r.head.Time != 0 && !yield(r.head, nil) {
			return nil
		}
		switch err := r.advance(); err {
		case nil:
			heap.Fix(&runs, 0)
		case io.EOF:
			heap.Pop(&runs)
		default:
			return sortError(err)
		}
	}
	return nil
}

type run struct {
	number int
	head   Request
	rest   *bufio.Reader
}

func (r *run) advance() (err error) {
	var v [3]uint64
	for i := range v {
		if v[i], err = binary.ReadUvarint(r.rest); err != nil {
			return err
		}
	}
	r.head = Request{Time: r.head.Time + int64(v[0]), Key: uint32(v[1]), Cost: int64(v[2])}
	return nil
}

// runHeap implements [heap.Interface]. The run with the earliest request is on top.
type runHeap []*run

func (h runHeap) Len() int      { return len(h) }
func (h runHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h *runHeap) Push(r any)   { *h = append(*h, r.(*run)) }

func (h runHeap) Less(i, j int) bool {
	a, b := h[i], h[j]
	return a.head.Time < b.head.Time || a.head.Time == b.head.Time && a.number < b.number
}

func (h *runHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}

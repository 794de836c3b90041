package disk

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// fakeLog is an in-memory log. Each write first calls the write hook, and fails if the hook does.
type fakeLog struct {
	*raft.InmemStore
	write func() error
	sync  func() error
}

func (f *fakeLog) StoreLogs(l []*raft.Log) error {
	if err := f.write(); err != nil {
		return err
	}
	return f.InmemStore.StoreLogs(l)
}

func (f *fakeLog) DeleteRange(a, b uint64) error {
	if err := f.write(); err != nil {
		return err
	}
	return f.InmemStore.DeleteRange(a, b)
}

func (f *fakeLog) DeferSyncs() error              { return nil }
func (f *fakeLog) Sync() error                    { return f.sync() }
func (f *fakeLog) MayHaveLostLog() bool           { return false }
func (f *fakeLog) MarkCaughtUp() error            { return nil }
func (f *fakeLog) Close() error                   { return nil }
func (f *fakeLog) Set([]byte, []byte) error       { return f.write() }
func (f *fakeLog) SetUint64([]byte, uint64) error { return f.write() }

// newTestStore returns a store with entries 1 to 3.
func newTestStore(t *testing.T, o LogStoreOptions) (*LogStore, *fakeLog) {
	t.Helper()
	if o.OnFatal == nil {
		o.OnFatal = func(err error) { t.Error(err) }
	}
	f := &fakeLog{InmemStore: raft.NewInmemStore(), write: func() error { return nil }}
	s, err := NewLogStore("shard 1", f, o)
	if err == nil {
		err = errors.Join(s.StoreLogs(commands(1, 3, 8)), s.Flush(context.Background()))
	}
	testutil.Must(t, err)
	return s, f
}

// hold blocks each write to f. The write signals begun, and then returns the error that it receives from end.
func (f *fakeLog) hold() (begun chan bool, end chan error) {
	begun, end = make(chan bool), make(chan error)
	f.write = func() error { begun <- true; return <-end }
	return begun, end
}

// returns reports whether f returns, instead of ending its goroutine.
func returns(f func() error) (yes bool) {
	var wg sync.WaitGroup
	wg.Go(func() { _ = f(); yes = true })
	wg.Wait()
	return yes
}

func leads() bool { return true }

func TestAFailedWriteIsFatalAndStopsRaft(t *testing.T) {
	disk := errors.New("input/output error")
	for name, write := range map[string]func(s *LogStore) error{
		"an append":          func(s *LogStore) error { return s.StoreLogs(commands(4, 1, 8)) },
		"a vote":             func(s *LogStore) error { return s.Set([]byte("k"), nil) },
		"a term":             func(s *LogStore) error { return s.SetUint64([]byte("k"), 1) },
		"removing the end":   func(s *LogStore) error { return s.DeleteRange(2, 3) },
		"removing the start": func(s *LogStore) error { return s.DeleteRange(1, 2) },
	} {
		var fatal []error
		s, f := newTestStore(t, LogStoreOptions{OnFatal: func(err error) { fatal = append(fatal, err) }})
		before := s.AppendedBytes()
		f.write = func() error { return disk }
		for range 2 {
			if returns(func() error { return write(s) }) {
				t.Errorf("%s: the write returned to Raft, want its goroutine ended", name)
			}
		}
		if len(fatal) != 1 || !errors.Is(fatal[0], disk) || !strings.Contains(fatal[0].Error(), "shard 1") {
			t.Errorf("%s: OnFatal got %v, want the disk's error once, with the log's name", name, fatal)
		}
		if s.AppendedBytes() != before {
			t.Errorf("%s: bytes were counted that were not written", name)
		}
	}
}

func TestAStuckWriteIsFatal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fatal := make(chan error, 1)
		s, f := newTestStore(t, LogStoreOptions{OnFatal: func(err error) { fatal <- err }})
		f.write = func() error { time.Sleep(11 * time.Second); return nil }
		testutil.Must(t, s.StoreLogs(commands(4, 1, 8)))
		testutil.Equal(t, "the error", fmt.Sprint(<-fatal), "append to the log of shard 1: stuck for 10s")
	})
}

// A leader's commands are readable at once, but WaitFor and Flush block until they are on disk.
func TestALeaderDoesNotWaitForItsOwnDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, f := newTestStore(t, LogStoreOptions{Leads: leads})
		begun, end := f.hold()
		store := func(first uint64, n int) {
			t.Helper()
			testutil.Must(t, s.StoreLogs(commands(first, n, 8)))
		}
		store(4, 2)
		<-begun
		store(6, 2) // while the first write is in progress
		if all, err := readAll(s); len(all) != 7 || err != nil {
			t.Errorf("got %d entries and error %v, want 7", len(all), err)
		}
		if got := s.CapAtDurable(6); got != 3 {
			t.Errorf("CapAtDurable(6) = %d, want 3", got)
		}
		canceled, cancel := context.WithCancel(context.Background())
		cancel()
		if err := s.Flush(canceled); !errors.Is(err, context.Canceled) {
			t.Errorf("Flush returned %v before anything was on disk", err)
		}
		waited := make(chan error, 1)
		go func() { waited <- s.WaitFor(5) }()
		synctest.Wait()
		if len(waited) > 0 {
			t.Error("WaitFor returned during a write")
		}
		end <- nil
		if err := <-waited; err != nil {
			t.Error(err)
		}
		<-begun
		go func() { waited <- s.Flush(context.Background()) }()
		synctest.Wait()
		if len(waited) > 0 {
			t.Error("Flush returned during a write")
		}
		if got := s.CapAtDurable(6); got != 5 {
			t.Errorf("CapAtDurable(6) = %d, want 5", got)
		}
		end <- nil
		if err := <-waited; err != nil || s.CapAtDurable(6) != 6 {
			t.Errorf("after all writes: %v, durable %d", err, s.CapAtDurable(6))
		}
	})
}

// Any other write returns only when it and all earlier writes are on disk.
func TestOnlyALeadersCommandsReturnEarly(t *testing.T) {
	entry := func(kind raft.LogType) []*raft.Log { return []*raft.Log{{Index: 5, Term: 1, Type: kind}} }
	for name, c := range map[string]struct {
		leads bool
		write func(*LogStore) error
	}{
		"a follower's command": {false, func(s *LogStore) error { return s.StoreLogs(commands(5, 1, 8)) }},
		"a change of members":  {true, func(s *LogStore) error { return s.StoreLogs(entry(raft.LogConfiguration)) }},
		"a first entry":        {true, func(s *LogStore) error { return s.StoreLogs(entry(raft.LogNoop)) }},
		"one of two": {true, func(s *LogStore) error {
			return s.StoreLogs(append(entry(raft.LogBarrier), commands(6, 1, 8)...))
		}},
		"removing the end": {false, func(s *LogStore) error { return s.DeleteRange(2, 4) }},
	} {
		synctest.Test(t, func(t *testing.T) {
			leads := true
			s, f := newTestStore(t, LogStoreOptions{Leads: func() bool { return leads }})
			begun, end := f.hold()
			testutil.Must(t, s.StoreLogs(commands(4, 1, 8)))
			<-begun
			leads = c.leads
			done := make(chan error, 1)
			go func() { done <- c.write(s) }()
			for i := range 2 {
				if i > 0 {
					<-begun
				}
				synctest.Wait()
				if len(done) > 0 {
					t.Errorf("%s: it returned before write %d", name, i+1)
				}
				end <- nil
			}
			if err := <-done; err != nil || len(s.pending) != 0 {
				t.Errorf("%s: %v, %d entries are pending", name, err, len(s.pending))
			}
		})
	}
}

// Raft may remove all entries that are on disk when newer ones are pending.
func TestRemovingTheStartKeepsPendingEntries(t *testing.T) {
	s, f := newTestStore(t, LogStoreOptions{Leads: leads})
	begun, end := f.hold()
	testutil.Must(t, s.StoreLogs(commands(4, 2, 8)))
	<-begun
	done := make(chan error)
	go func() { done <- s.DeleteRange(1, 3) }()
	end <- nil
	<-begun
	end <- nil
	if err := <-done; err != nil {
		t.Error(err)
	}
	for _, l := range []raft.LogStore{s, f} {
		if all, err := readAll(l); len(all) != 2 || err != nil {
			t.Errorf("got %d entries and error %v, want 2", len(all), err)
		}
	}
}

func TestALeadersFailedWriteIsNeverConfirmed(t *testing.T) {
	fatal := make(chan error, 1)
	s, f := newTestStore(t, LogStoreOptions{Leads: leads, OnFatal: func(err error) { fatal <- err }})
	begun, end := f.hold()
	testutil.Must(t, s.StoreLogs(commands(4, 1, 8)))
	<-begun
	waited := make(chan error)
	go func() { waited <- s.WaitFor(4) }()
	full := errors.New("the disk is full")
	end <- full
	if err := <-waited; !errors.Is(err, full) || !errors.Is(<-fatal, full) {
		t.Errorf("WaitFor returned %v, want %v", err, full)
	}
	if returns(func() error { return s.StoreLogs(commands(5, 1, 8)) }) {
		t.Error("another entry was accepted")
	}
	if err := s.Flush(context.Background()); !errors.Is(err, full) || s.CapAtDurable(4) != 3 {
		t.Errorf("Flush returned %v; entry %d counts as durable", err, s.CapAtDurable(4))
	}
}

func TestTrailingEntriesFitTheirBudget(t *testing.T) {
	s, _ := newTestStore(t, LogStoreOptions{})
	small, large := uint64(entrySize(commands(1, 1, 100)[0])), uint64(entrySize(commands(1, 1, 10_000)[0]))
	testutil.Must(t, s.DeleteRange(1, 3))
	testutil.Must(t, s.StoreLogs(append(commands(10, 50, 10_000), commands(60, 50, 100)...)))
	for _, c := range []struct{ budget, lo, hi, want uint64 }{
		{0, 7, 1000, 7},
		{50 * small, 7, 1000, 50},
		{50*small + 2*large + 1, 7, 1000, 52},
		{1 << 30, 7, 1000, 100},
		{1 << 30, 7, 60, 60},
	} {
		if got := s.CountNewestWithin(c.budget, c.lo, c.hi); got != c.want {
			t.Errorf("CountNewestWithin(%d, %d, %d) = %d, want %d", c.budget, c.lo, c.hi, got, c.want)
		}
	}
}

// Raft's own cache is bounded by count, and 181 batches once took 880 MiB.
func TestTheCacheIsBoundedInBytes(t *testing.T) {
	s, _ := newTestStore(t, LogStoreOptions{})
	for i := range uint64(100) {
		testutil.Must(t, s.StoreLogs(commands(4+i, 1, 1<<20)))
		if c := s.Log.(*cachedLog); c.bytes > cacheBytes || len(c.recent) > 6 {
			t.Fatalf("%d entries are in memory after %d", len(c.recent), i+1)
		}
	}
	testutil.Must(t, errors.Join(s.DeleteRange(100, 103), s.StoreLogs(commands(100, 2, 50))))
	if got, err := readAll(s); err != nil || len(got) != 101 || len(got[101].Data) != 50 {
		t.Errorf("got %d entries and error %v, want 101, ending with the new ones", len(got), err)
	}
}

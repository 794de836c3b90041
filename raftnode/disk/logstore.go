package disk

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// LogStore is what Raft gets as its log store and stable store. It ends the process when the
// disk fails or hangs, because such a node must not vote.
//
// For a leader's commands, StoreLogs returns before they are on disk. Decision 0018 explains why.
// Until they are, the caller
//
//   - applies an entry only after WaitFor,
//   - tells followers about commits only up to CapAtDurable, and
//   - calls Flush before it writes a snapshot, or passes a call from another node to Raft.
//
// Everything else is on disk when StoreLogs returns. With [LogStoreOptions.SyncEvery], "on disk" may only mean that
// the kernel has it, until the next Sync.
//
// A LogStore is safe for concurrent use.
type LogStore struct {
	writeQueue          // entries on their way to the log
	Log                 // a [cachedLog]
	watchdog   watchdog // runs all writes to the log
	opts       LogStoreOptions
	appended   atomic.Uint64             // see AppendedBytes
	appending  atomic.Pointer[time.Time] // see AppendingSince
	stopSyncs  func()                    // ends the periodic syncs, and waits for one in progress
}

// LogStoreOptions configure a [LogStore]. Only OnFatal is required. No callback may call the store.
type LogStoreOptions struct {
	// SyncEvery, if above 0, is the interval of syncs. Appends then don't wait for one, unless MustSync says so.
	SyncEvery time.Duration
	MustSync  func(*raft.Log) bool
	// OnSync is called after each of these syncs.
	OnSync func(took time.Duration)
	// Leads reports whether this node leads the group.
	Leads func() bool
	// OnStore is called after each write of entries, before WaitFor returns for those that aren't covered.
	OnStore func(logs []*raft.Log, took time.Duration)
	// OnFatal must end the process. It is called at most once.
	OnFatal func(err error)
}

var (
	_ raft.StableStore       = (*LogStore)(nil)
	_ raft.MonotonicLogStore = (*LogStore)(nil)
)

// NewLogStore returns a store over l, which it owns. It reads all entries, so that damage
// is found now. name identifies the group in errors.
func NewLogStore(name string, l Log, o LogStoreOptions) (*LogStore, error) {
	s := &LogStore{Log: &cachedLog{Log: l}, watchdog: watchdog{name: name, onFatal: o.OnFatal}, opts: o}
	s.writeQueue = writeQueue{write: s.append, failed: s.Err, changed: make(chan struct{})}
	first, err1 := l.FirstIndex()
	last, err2 := l.LastIndex()
	err := errors.Join(err1, err2)
	if cause, _ := l.Get(keyDamage); len(cause) > 0 {
		err = damageError{errors.New(string(cause))}
	}
	for i := first; i > 0 && i <= last && err == nil; i++ {
		var e raft.Log
		err = l.GetLog(i, &e)
		s.appended.Add(uint64(entrySize(&e)))
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("read the log of %s: %w", name, err), l.Close())
	}
	if err := s.startSyncs(); err != nil {
		return nil, errors.Join(fmt.Errorf("mark the log of %s as unsynced: %w", name, err), l.Close())
	}
	return s, nil
}

func (s *LogStore) startSyncs() error {
	ctx, cancel := context.WithCancel(context.Background())
	var syncs sync.WaitGroup
	s.stopSyncs = func() { cancel(); syncs.Wait() }
	if !s.DefersSyncs() {
		return nil
	}
	if err := s.DeferSyncs(); err != nil {
		return err
	}
	syncs.Go(func() {
		ticker := time.NewTicker(s.opts.SyncEvery)
		defer ticker.Stop()
		for s.Sync() == nil {
			select {
			case <-ticker.C:
			case <-ctx.Done():
				return
			}
		}
	})
	return nil
}

// DefersSyncs reports whether entries may be in the kernel only.
func (s *LogStore) DefersSyncs() bool { return s.opts.SyncEvery > 0 }

// Sync returns when the entries that the kernel has are on disk. If it fails, the process ends.
func (s *LogStore) Sync() error {
	if !s.DefersSyncs() {
		return nil
	}
	start := time.Now()
	err := s.watchdog.write("sync", s.Log.Sync)
	if err == nil && s.opts.OnSync != nil {
		s.opts.OnSync(time.Since(start))
	}
	return err
}

// goexitOnError ends the calling goroutine if err is not nil, so it only ever returns nil.
//
// Workaround "failed writes": Raft must never see a write error. It would panic, or
// continue with a wrong last index.
func goexitOnError(err error) error {
	if err != nil {
		runtime.Goexit()
	}
	return nil
}

// IsMonotonic tells Raft that the log can't have gaps.
//
// Workaround "snapshot loop": if the store is monotonic, Raft clears the log after it has installed
// a snapshot. Otherwise, entries before the gap may conflict with the snapshot, and Raft would still
// send them to others.
func (s *LogStore) IsMonotonic() bool { return true }

func (s *LogStore) LastIndex() (uint64, error) {
	if last := s.lastPending(); last > 0 {
		return last, nil
	}
	return s.Log.LastIndex()
}

// GetLog ends the process if an entry exists but can't be read, because this node may have confirmed it.
func (s *LogStore) GetLog(index uint64, l *raft.Log) error {
	err := s.TryGetLog(index, l)
	if err != nil && !errors.Is(err, raft.ErrLogNotFound) {
		return goexitOnError(s.watchdog.fail("read", err))
	}
	return err
}

// TryGetLog is like GetLog, but returns every error. So it may be called after Close.
func (s *LogStore) TryGetLog(index uint64, l *raft.Log) error {
	if pending := s.pendingAt(index); pending != nil {
		*l = *pending
		return nil
	}
	return s.Log.GetLog(index, l)
}

// MayBeCommand reports whether the log has a command at index, or can't tell. It may be called after Close.
func (s *LogStore) MayBeCommand(index uint64) bool {
	var l raft.Log
	if err := s.TryGetLog(index, &l); err != nil {
		return !errors.Is(err, raft.ErrLogNotFound)
	}
	return l.Type == raft.LogCommand
}

func (s *LogStore) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs waits for the write, unless a leader appends commands and the write includes a sync.
func (s *LogStore) StoreLogs(logs []*raft.Log) error {
	isNotCommand := func(l *raft.Log) bool { return l.Type != raft.LogCommand }
	async := !s.DefersSyncs() && s.opts.Leads != nil && s.opts.Leads() && !slices.ContainsFunc(logs, isNotCommand)
	s.enqueue(logs)
	if async {
		go s.writePending()
		return goexitOnError(s.Err())
	}
	s.writePending()
	return goexitOnError(s.Flush(context.Background()))
}

// append writes entries to the disk, for the queue.
func (s *LogStore) append(logs []*raft.Log) error {
	start := time.Now()
	s.appending.Store(&start)
	defer s.appending.Store(nil)
	if err := s.watchdog.write("append to", func() error { return s.Log.StoreLogs(logs) }); err != nil {
		return err
	}
	if s.DefersSyncs() && slices.ContainsFunc(logs, s.opts.MustSync) {
		if err := s.Sync(); err != nil {
			return err
		}
	}
	took := time.Since(start)
	for _, l := range logs {
		s.appended.Add(uint64(entrySize(l)))
	}
	if s.opts.OnStore != nil {
		s.opts.OnStore(logs, took)
	}
	return nil
}

// AppendingSince returns when the write of entries began that is in progress, or zero if there is none.
func (s *LogStore) AppendingSince() time.Time {
	if since := s.appending.Load(); since != nil {
		return *since
	}
	return time.Time{}
}

// HeldUpSince returns since when a leader's entry has waited for the write in progress, or zero if none does.
func (s *LogStore) HeldUpSince() time.Time {
	since, l := s.AppendingSince(), s.first(s.uncovered)
	switch {
	case l == nil || since.IsZero():
		return time.Time{}
	case l.AppendedAt.After(since):
		return l.AppendedAt
	}
	return since
}

// DeleteRange first flushes the pending entries, because they may be in the range. Raft deletes from the start
// to save space, and from the end to resolve conflicts with the leader.
func (s *LogStore) DeleteRange(first, last uint64) error {
	if err := s.Flush(context.Background()); err != nil {
		return goexitOnError(err)
	}
	return goexitOnError(s.watchdog.write("truncate", func() error { return s.Log.DeleteRange(first, last) }))
}

func (s *LogStore) Set(key, val []byte) error {
	return goexitOnError(s.watchdog.write("write to", func() error { return s.Log.Set(key, val) }))
}

func (s *LogStore) SetUint64(key []byte, val uint64) error {
	return goexitOnError(s.watchdog.write("write to", func() error { return s.Log.SetUint64(key, val) }))
}

// SaveCommitted sets [KeyCommitted]. It is not for Raft's main goroutine, so it returns its error.
func (s *LogStore) SaveCommitted(index uint64) error {
	return s.watchdog.write("write to", func() error { return s.Log.SetUint64(KeyCommitted, index) })
}

// keyDamage is the key of the cause that [LogStore.MarkDamaged] was given.
var keyDamage = []byte("Damage")

// MarkDamaged ends the process, and makes the log fail with [ErrDamaged] when it is opened again.
func (s *LogStore) MarkDamaged(cause string) error {
	if err := s.watchdog.write("write to", func() error { return s.Log.Set(keyDamage, []byte(cause)) }); err != nil {
		return err
	}
	return s.watchdog.fail("check", damageError{errors.New(cause + ". The next start repairs this replica")})
}

// Close closes the log once pending entries are on disk. Stop Raft first.
func (s *LogStore) Close() error {
	_ = s.Flush(context.Background()) // any error was already passed to OnFatal
	s.stopSyncs()
	return s.Log.Close()
}

// Err returns the error that was passed to OnFatal, if any.
func (s *LogStore) Err() error { return s.watchdog.err() }

// AppendedBytes counts the bytes of all entries written, and of those in the log when it
// was opened. It never shrinks.
func (s *LogStore) AppendedBytes() uint64 { return s.appended.Load() }

// CountNewestWithin returns how many of the newest entries on disk fit into budget bytes, but at
// least lo and at most hi.
func (s *LogStore) CountNewestWithin(budget, lo, hi uint64) uint64 {
	last, _ := s.Log.LastIndex()
	n := uint64(0)
	for ; n < hi; n++ {
		var l raft.Log
		if s.Log.GetLog(last-n, &l) != nil || uint64(entrySize(&l)) > budget {
			break // don't keep a damaged entry
		}
		budget -= uint64(entrySize(&l))
	}
	return max(lo, n)
}

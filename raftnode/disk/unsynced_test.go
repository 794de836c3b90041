package disk

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/internal/test/powerfs"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// machine has a log on a disk that can lose power.
type machine struct {
	dir   powerfs.Dir
	fs    *powerfs.Mount // of the last process
	boots int
}

func (m *machine) config() WALConfig {
	m.fs = m.dir.Mount()
	return WALConfig{FS: m.fs, Dir: powerfs.Path, SegmentSize: smallSegment, BootID: fmt.Sprint(m.boots)}
}

func (m *machine) cutPower(rng *rand.Rand) {
	m.fs.Kill()
	m.dir.CutPower(rng)
	m.boots++
}

// start returns a new machine's log, which defers its syncs.
func (m *machine) start(t *testing.T) *WAL {
	testutil.Must(t, CreateWAL(m.config()))
	w := m.open(t)
	testutil.Must(t, w.DeferSyncs())
	return w
}

func (m *machine) open(t *testing.T) *WAL {
	t.Helper()
	w, err := OpenWAL(m.config())
	testutil.Must(t, err)
	t.Cleanup(func() { _ = w.Close() })
	return w
}

// A process dies at a random step, even within a sync, and half of the time its machine loses power, too.
func TestALogLosesOnlyItsUnsyncedEndAndOnlyWithThePower(t *testing.T) {
	rng, m := newRand(t), &machine{}
	w := m.start(t)
	want, losses := map[uint64]raft.Log{}, 0
	var first, stored, synced uint64 // the entries from first to the others must survive a kill, and a power cut
	for round := range 400 {
		m.fs.KillAfter(1 + rng.IntN(40))
		for err := error(nil); err == nil; {
			switch step := rng.IntN(20); {
			case step == 0:
				if err = w.Sync(); err == nil {
					synced = stored
				}
			case step == 1 && synced > first+5: // a snapshot
				first = synced - 5
				err = w.DeleteRange(0, first-1)
			case step == 2 && stored > first+3: // a conflict with a new leader
				stored -= 2
				synced = min(synced, stored)
				err = w.DeleteRange(stored+1, stored+2)
			default:
				logs := commands(stored+1, 1+rng.IntN(3), rng.IntN(1500))
				for _, l := range logs {
					want[l.Index] = *l
				}
				if err = w.StoreLogs(logs); err == nil {
					stored += uint64(len(logs))
				}
			}
		}
		cut, survives := rng.IntN(2) == 0, stored
		if cut {
			m.cutPower(rng)
			survives = synced
		}
		w = m.open(t)
		got, err := readAll(w)
		testutil.Must(t, err)
		for i := max(first, 1); i <= stored; i++ {
			if e, ok := got[i]; ok && !bytes.Equal(e.Data, want[i].Data) || !ok && i <= survives {
				t.Fatalf("round %d, power cut %v: entry %d is missing or wrong; %d were synced", round, cut, i, synced)
			}
		}
		if w.MayHaveLostLog() != cut {
			t.Fatalf("round %d: power cut %v, but unsure %v", round, cut, w.MayHaveLostLog())
		}
		last, _ := w.LastIndex()
		if last < stored {
			losses++
		}
		for i, e := range got {
			want[i] = e
		}
		stored, synced = last, last
		testutil.Must(t, errors.Join(w.DeferSyncs(), w.MarkCaughtUp()))
	}
	if losses == 0 {
		t.Error("no power cut lost anything")
	}
}

func TestLogLossStaysPossibleUntilTheLogHasCaughtUp(t *testing.T) {
	rng, m := newRand(t), &machine{}
	testutil.Must(t, m.start(t).Close())
	m.cutPower(rng)
	w := m.open(t)
	if w.MayHaveLostLog() {
		t.Fatal("it is unsure after a clean stop")
	}
	testutil.Must(t, w.DeferSyncs())
	m.cutPower(rng)
	for range 2 {
		if w = m.open(t); !w.MayHaveLostLog() {
			t.Fatal("a restart made it sure")
		}
		testutil.Must(t, errors.Join(w.DeferSyncs(), w.Close()))
	}
	w = m.open(t)
	testutil.Must(t, errors.Join(w.MarkCaughtUp(), w.Close()))
	if m.open(t).MayHaveLostLog() {
		t.Fatal("it is unsure after it has caught up")
	}
}

func TestAFailedSyncMeansPossibleLogLossAtTheNextStart(t *testing.T) {
	m := &machine{}
	w := m.start(t)
	testutil.Must(t, errors.Join(w.StoreLogs(commands(1, 1, 8)), w.StoreLogs(commands(2, 1, 8))))
	m.fs.FailSyncs(true)
	if w.Close() == nil || !m.open(t).MayHaveLostLog() {
		t.Error("the failure was forgotten")
	}
}

func TestWithoutABootIDEveryKillCountsAsAPowerCut(t *testing.T) {
	m := &machine{}
	testutil.Must(t, CreateWAL(m.config()))
	for _, wantPossibleLogLoss := range []bool{false, true} {
		c := m.config()
		c.BootID = ""
		w, err := OpenWAL(c)
		testutil.Must(t, errors.Join(err, w.DeferSyncs()))
		if w.MayHaveLostLog() != wantPossibleLogLoss {
			t.Errorf("unsure is %v", w.MayHaveLostLog())
		}
		m.fs.Kill()
		_ = w.Close()
	}
}

func TestDamageIsStillFoundAfterAPowerCut(t *testing.T) {
	m := &machine{}
	w := m.start(t)
	for i := range uint64(3) {
		testutil.Must(t, w.StoreLogs(commands(i+1, 1, 600)))
	}
	testutil.Must(t, w.Sync())
	names, _ := m.fs.ListDir(powerfs.Path)
	f, err := m.fs.OpenWriter(powerfs.Path, names[0])
	testutil.Must(t, err)
	_, err = f.WriteAt([]byte{0xff}, 900)
	testutil.Must(t, errors.Join(err, f.Sync()))
	m.cutPower(newRand(t))
	if _, err := OpenWAL(m.config()); !errors.Is(err, ErrDamaged) {
		t.Errorf("got %v, want damage", err)
	}
}

func TestNewFilesAndCompactionDoNotWaitForTheDisk(t *testing.T) {
	m := &machine{}
	w := m.start(t)
	testutil.Must(t, w.StoreLogs(commands(1, 1, 8)))
	before := m.fs.Syncs()
	for i := uint64(2); i < 200; i++ {
		testutil.Must(t, errors.Join(w.StoreLogs(commands(i, 1, 1000)), w.DeleteRange(0, i/2)))
	}
	if n := m.fs.Syncs() - before; n > 0 {
		t.Errorf("they waited %d times", n)
	}
}

func TestOnlyEntriesThatMustSyncWaitForASlowSyncAndAFailedOneIsFatal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failing, fatal := make(chan error, 1), make(chan error, 1)
		f := &fakeLog{InmemStore: raft.NewInmemStore(), write: func() error { return nil }, sync: func() error {
			select {
			case err := <-failing:
				return err
			case <-time.After(500 * time.Millisecond):
				return nil
			}
		}}
		s, err := NewLogStore("shard 1", f, LogStoreOptions{
			SyncEvery: 100 * time.Millisecond, MustSync: func(l *raft.Log) bool { return l.Index == 50 },
			OnFatal: func(err error) { fatal <- err },
		})
		testutil.Must(t, err)
		defer s.Close()
		for i := uint64(1); i <= 50; i++ {
			time.Sleep(30 * time.Millisecond)
			start := time.Now()
			testutil.Must(t, s.StoreLogs(commands(i, 1, 8)))
			if waited := time.Since(start); (waited > 0) != (i == 50) {
				t.Errorf("entry %d waited for %v", i, waited)
			}
		}
		failing <- errors.New("input/output error")
		if err := <-fatal; !strings.Contains(err.Error(), "sync the log of shard 1: input/output error") {
			t.Error(err)
		}
	})
}

package archive

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

var ours, theirs = strings.Repeat("a", 32), strings.Repeat("b", 32)

// shelf is a destination in memory, for tests in virtual time.
type shelf struct {
	mu                         sync.Mutex
	files                      map[string]int64
	puts, removals             int
	putErr, openErr, removeErr error
	hangs                      bool
	locked                     string // can't be removed
}

func (s *shelf) do(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

func (s *shelf) list(ctx context.Context) (files map[string]int64, _ error) {
	var hangs bool
	if s.do(func() { files, hangs = maps.Clone(s.files), s.hangs }); hangs {
		<-ctx.Done()
	}
	return files, ctx.Err()
}

func (s *shelf) put(_ context.Context, name string, content *io.SectionReader) (err error) {
	time.Sleep(2 * time.Second)
	s.do(func() {
		if err = s.putErr; err == nil {
			s.files[name] = content.Size()
			s.puts++
		}
	})
	return err
}

func (s *shelf) open(context.Context, string) (_ io.ReadCloser, err error) {
	s.do(func() { err = s.openErr })
	return io.NopCloser(strings.NewReader("x")), err
}

func (s *shelf) remove(_ context.Context, name string) (err error) {
	s.do(func() {
		s.removals++
		if name == s.locked {
			err = errors.New("locked")
		} else if err = s.removeErr; err == nil {
			delete(s.files, name)
		}
	})
	return err
}

func newShelf(names ...string) *shelf {
	s := &shelf{files: map[string]int64{}}
	for _, name := range names {
		s.files[name] = 1
	}
	return s
}

func sectionOf(content []byte) *io.SectionReader {
	return io.NewSectionReader(bytes.NewReader(content), 0, int64(len(content)))
}

// run starts one of three nodes, with an interval of ten minutes. If c has a restore, that happens after three minutes.
func run(t *testing.T, dest destination, keep time.Duration, c Cluster, changes ...func(*Config)) (a *Archive, stop func()) {
	c.ID, c.Nodes = ours, 3
	start := time.Now()
	cfg := Config{
		To: "the shelf", Interval: 10 * time.Minute, Keep: keep, Logger: slog.New(slog.DiscardHandler),
		Cluster: func() (Cluster, bool) {
			now := c
			if now.Now = time.Now(); now.Now.Sub(start) < 3*time.Minute {
				now.LastRestore = 0
			}
			return now, true
		},
		Save: func(_ context.Context, use func(*io.SectionReader) error) error { return use(sectionOf([]byte("x"))) },
	}
	for _, change := range changes {
		change(&cfg)
	}
	a = New(cfg)
	a.dest = dest
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { a.Run(ctx) })
	t.Cleanup(running.Wait)
	return a, func() { cancel(); running.Wait() }
}

func TestASharedDestinationGetsOneBackupInEachIntervalAndALocalOneItsOwn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shared, local := newShelf(), newShelf()
		_, stopFirst := run(t, shared, time.Hour, Cluster{HasPolicies: true})
		run(t, shared, time.Hour, Cluster{HasPolicies: true, Rank: 1})
		last, _ := run(t, shared, time.Hour, Cluster{HasPolicies: true, Rank: 2})
		run(t, local, time.Hour, Cluster{HasPolicies: true, Rank: 2})
		time.Sleep(59 * time.Minute)
		shared.do(func() { testutil.Equal(t, "shared backups", shared.puts, 6) })
		local.do(func() { testutil.Equal(t, "local backups", local.puts, 6) })

		stopFirst()
		for range 60 {
			time.Sleep(time.Minute)
			testutil.Equal(t, "the problem", last.Status().Problem, "")
		}
		shared.do(func() { testutil.Equal(t, "shared backups after their node has stopped", shared.puts, 12) })
	})
}

func TestOneBackupFollowsARestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shared := newShelf()
		for rank := range 3 {
			run(t, shared, time.Hour, Cluster{HasPolicies: true, Rank: rank, LastRestore: 7})
		}
		time.Sleep(2 * time.Minute)
		shared.do(func() { testutil.Equal(t, "backups before the restore", shared.puts, 1) })
		time.Sleep(5 * time.Minute)
		shared.do(func() { testutil.Equal(t, "backups after it", shared.puts, 2) })
	})
}

func TestOnlyOldBackupsOfThisClusterAreDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ago := func(cluster string, hours time.Duration) string {
			return nameOf(cluster, time.Now().Add(-hours*time.Hour))
		}
		kept := []string{
			ago(ours, 30), ago(ours, 20), ago(ours, 10), ago(ours, -1000), ago(theirs, 50),
			ago(ours, 60) + ".copy", "notes.txt", "rlstore-" + ours + "-20001301T000000Z.snap",
		}
		s := newShelf(append(kept, ago(ours, 40), ago(ours, 50))...)
		run(t, s, time.Hour, Cluster{}) // without policies
		time.Sleep(time.Hour)
		slices.Sort(kept)
		s.do(func() {
			testutil.Equal(t, "the files", fmt.Sprint(slices.Sorted(maps.Keys(s.files))), fmt.Sprint(kept))
		})
	})
}

func TestStatusShowsADestinationThatFailsUntilItWorksAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShelf(nameOf(ours, time.Now().AddDate(1, 0, 0))) // from a wrong clock
		s.putErr = errors.New("it is full")
		a, _ := run(t, s, time.Hour, Cluster{HasPolicies: true})
		time.Sleep(time.Minute)
		testutil.Equal(t, "the problem", a.Status().Problem, "can't save a backup to the shelf: it is full")
		s.do(func() { s.putErr, s.hangs = nil, true })
		time.Sleep(2 * time.Minute)
		testutil.Equal(t, "the problem", a.Status().Problem, "can't list the backups at the shelf: it did not answer in time")
		s.do(func() { s.hangs = false })
		time.Sleep(lastRetry + time.Minute)
		testutil.Equal(t, "the problem", a.Status().Problem, "")
		testutil.Between(t, "the age in ms", a.Status().AgeMS, 1, lastRetry.Milliseconds()+60_000)
	})
}

func TestOnlyANewClusterWarnsAboutTheBackupsOfAnotherAndOnlyForADay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		newest := nameOf(theirs, time.Now().Add(-time.Hour))
		s := newShelf(newest, nameOf(theirs, time.Now().Add(-2*time.Hour)))
		young, _ := run(t, s, time.Hour, Cluster{NewSince: time.Now().Add(-23 * time.Hour), HasPolicies: true})
		restored, _ := run(t, s, time.Hour, Cluster{LastRestore: 7})
		time.Sleep(59 * time.Minute)
		testutil.Equal(t, "the backup to restore", young.Status().OfOtherCluster.Name, newest)
		testutil.Equal(t, "that needs --force", young.Status().RestoreNeedsForce, true)
		testutil.Equal(t, "after a restore", restored.Status().OfOtherCluster, nil)
		time.Sleep(2 * time.Minute)
		testutil.Equal(t, "after a day", young.Status().OfOtherCluster, nil)
	})
}

func TestAnEmptyNodeKeepsLookingUntilAListingSucceedsOrForAFewMinutes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		late, broken := newShelf(nameOf(theirs, time.Now())), newShelf()
		late.hangs, broken.hangs = true, true
		var log strings.Builder
		lost, stop := run(t, late, time.Hour, Cluster{}, func(c *Config) {
			c.Logger = slog.New(slog.NewTextHandler(&log, nil))
		})
		empty, _ := run(t, broken, time.Hour, Cluster{})
		used, _ := run(t, broken, time.Hour, Cluster{HasPolicies: true})
		time.Sleep(4 * time.Minute)
		testutil.Equal(t, "an empty node is looking", lost.IsLooking(), true)
		testutil.Equal(t, "one with a policy is looking", used.IsLooking(), false)
		late.do(func() { late.hangs = false })
		time.Sleep(callTimeout + lookingRetry + time.Second)
		testutil.Equal(t, "it is looking after a listing", lost.IsLooking(), false)
		testutil.Equal(t, "it awaits a restore", lost.Status().AwaitsRestore, true)
		time.Sleep(3 * time.Minute)
		testutil.Equal(t, "a node without any listing is still looking", empty.IsLooking(), false)
		stop()
		testutil.Equal(t, "warnings in the log", strings.Count(log.String(), api.AwaitsRestore), 1)
	})
}

// oldBackups returns a destination with five old backups of this cluster.
func oldBackups() *shelf {
	s := newShelf()
	for days := range 5 {
		s.files[nameOf(ours, time.Now().AddDate(0, 0, -1-days))] = 1
	}
	return s
}

func TestOffWritesNothingOrDeletesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		untouched, growing := oldBackups(), oldBackups()
		drill, _ := run(t, untouched, time.Hour, Cluster{HasPolicies: true, LastRestore: 7},
			func(c *Config) { c.Interval = Off })
		run(t, growing, Off, Cluster{HasPolicies: true})
		time.Sleep(179 * time.Minute)
		_, err := drill.SaveNow(t.Context())
		testutil.Must(t, err)
		untouched.do(func() {
			testutil.Equal(t, "files and writes", [2]int{len(untouched.files), untouched.puts}, [2]int{5, 0})
		})
		testutil.Equal(t, "the problem", drill.Status().Problem, "")
		growing.do(func() { testutil.Equal(t, "files without deletions", len(growing.files), 5+18) })
	})
}

func TestMissingRightsToReadOrDeleteWarnButAreNoFailedBackups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := oldBackups()
		s.openErr, s.removeErr = errors.New("denied"), errors.New("denied")
		a, _ := run(t, s, time.Hour, Cluster{HasPolicies: true})
		time.Sleep(time.Minute)
		testutil.Equal(t, "the problem", a.Status().Problem, "")
		testutil.Contains(t, "the warnings", fmt.Sprint(a.Warnings()), "a restore would fail", "--backup-keep off")
		s.do(func() { s.openErr, s.removeErr = nil, nil })
		time.Sleep(2 * time.Minute)
		testutil.Equal(t, "warnings with the rights", len(a.Warnings()), 0)
	})
}

func TestABackupSoonHasAllOfTheFirstPolicies(t *testing.T) {
	for _, pause := range []time.Duration{50 * time.Millisecond, 5 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			start, s := time.Now().Add(time.Second), newShelf()
			policies := func() int { return max(0, min(int(time.Since(start)/(50*time.Millisecond)), 50)) }
			if pause > time.Second { // two files are applied one after the other
				policies = func() int { return 25 * max(0, min(int(time.Since(start)/pause), 2)) }
			}
			a, _ := run(t, s, time.Hour, Cluster{}, func(c *Config) {
				c.Cluster = func() (Cluster, bool) {
					n := policies()
					return Cluster{ID: ours, Nodes: 1, Now: time.Now(), HasPolicies: n > 0, Revision: uint64(n)}, true
				}
				c.Save = func(_ context.Context, use func(*io.SectionReader) error) error {
					return use(sectionOf(make([]byte, policies())))
				}
			})
			time.Sleep(20 * time.Second)
			testutil.Equal(t, "policies in the last backup", a.Status().Last.SizeBytes, 50)
		})
	}
}

func TestABackupThatCannotBeDeletedKeepsNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var names []string // the oldest first
		for hours := 7; hours > 1; hours-- {
			names = append(names, nameOf(ours, time.Now().Add(-time.Duration(hours)*time.Hour)))
		}
		s := newShelf(names...)
		s.locked = names[0]
		a, _ := run(t, s, time.Hour, Cluster{HasPolicies: true})
		time.Sleep(time.Minute)
		s.do(func() { testutil.Equal(t, "the files", len(s.files), 1+alwaysKept) })
		testutil.Contains(t, "the warnings", fmt.Sprint(a.Warnings()), "--backup-keep off")
	})
}

func TestABucketThatRefusesDeletesGetsFewOfThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var names []string
		for hours := 2; hours < 1000; hours++ {
			names = append(names, nameOf(ours, time.Now().Add(-time.Duration(hours)*time.Hour)))
		}
		s := newShelf(names...)
		s.removeErr = errors.New("access denied")
		run(t, s, time.Hour, Cluster{HasPolicies: true})
		time.Sleep(5 * time.Minute)
		s.do(func() {
			if s.removals == 0 || s.removals > 100 {
				t.Errorf("%d removals in five minutes", s.removals)
			}
		})
	})
}

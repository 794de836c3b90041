package disk

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestMain(m *testing.M) {
	if dir := os.Getenv("RLSTORE_TEST_APPEND"); dir != "" {
		fmt.Println(appendUntilKilled(dir))
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// After random appends and deletions, both a reopened log and the offline reader return every entry.
func TestALogKeepsItsEntries(t *testing.T) {
	rng, dir, want := newRand(t), t.TempDir(), map[uint64]raft.Log{}
	first, next := uint64(1), uint64(1)
	for round := range 20 {
		if round > 0 {
			got := map[uint64]raft.Log{}
			logs, err := Unlocked(newOSFiles(), dir).Entries(1, first-1)
			for _, l := range logs {
				got[l.Index] = *l
			}
			if err != nil || !reflect.DeepEqual(got, want) {
				t.Fatalf("%d entries without opening it, want %d: %v", len(got), len(want), err)
			}
		}
		d, l := mustOpenLog(t, dir)
		if got, err := readAll(l); err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("%d entries, want %d: %v", len(got), len(want), err)
		}
		for range 10 {
			from, to := first, next-1 // what to delete
			switch rng.IntN(8) {
			case 0: // from the start
				to = first + rng.Uint64N(next-first+1)
			case 1: // from the end
				from = first + rng.Uint64N(next-first+1)
			case 2: // everything, as after installing a snapshot
			default:
				logs := commands(next, 1+rng.IntN(5), 1+rng.IntN(1500))
				testutil.Must(t, l.StoreLogs(logs))
				for _, e := range logs {
					want[e.Index] = *e
				}
				next += uint64(len(logs))
				continue
			}
			if from > to || next == first {
				continue
			}
			testutil.Must(t, l.DeleteRange(from, to))
			for i := from; i <= to; i++ {
				delete(want, i)
			}
			if err := l.GetLog(to, &raft.Log{}); !errors.Is(err, raft.ErrLogNotFound) {
				t.Errorf("entry %d was deleted: got %v, want ErrLogNotFound", to, err)
			}
			if from == first {
				first = min(to+1, next)
			} else {
				next = from
			}
			if first == next {
				first += 100
				next = first
			}
		}
		testutil.Must(t, errors.Join(l.Close(), d.Close()))
	}
}

func walIn(dir string) WALConfig {
	return WALConfig{FS: newOSFiles(), Dir: dir, SegmentSize: smallSegment, BootID: "the only boot"}
}

// appendUntilKilled is the child process of the test below. It prints each index that is
// stored.
func appendUntilKilled(dir string) error {
	e, err := OpenWAL(walIn(dir))
	if err != nil {
		return err
	}
	first, _ := e.FirstIndex()
	last, _ := e.LastIndex()
	if last%2 == 1 { // then nothing is ever synced, not even the list of files
		if err := e.DeferSyncs(); err != nil {
			return err
		}
	}
	if last > first+100 { // so that the next start does not take longer
		if err := e.DeleteRange(first, last-50); err != nil {
			return err
		}
	}
	for rng := rand.New(rand.NewPCG(last, 0)); ; last++ {
		if err := e.StoreLog(commands(last+1, 1, rng.IntN(4000))[0]); err != nil {
			return err
		}
		fmt.Println(last + 1)
	}
}

// The log starts a new file all the time here. raft-wal alone survives about 40 kills, so it would pass less
// than once in a hundred runs.
func TestKillsLoseNoEntry(t *testing.T) {
	const kills = 200
	rng, dir := newRand(t), t.TempDir()
	testutil.Must(t, CreateWAL(walIn(dir)))
	confirmed := uint64(0)
	for kill := range kills {
		cmd := exec.Command(os.Args[0])
		cmd.Env = append(os.Environ(), "RLSTORE_TEST_APPEND="+dir)
		out, err := cmd.StdoutPipe()
		testutil.Must(t, err)
		testutil.Must(t, cmd.Start())
		// Kill the child in mid-write, after a random number of entries.
		var printed bytes.Buffer
		for target, b := 1+rng.IntN(8), make([]byte, 64); target > 0; {
			n, err := out.Read(b)
			printed.Write(b[:n])
			target -= bytes.Count(b[:n], []byte("\n"))
			if err != nil {
				t.Fatalf("kill %d: %v: %s", kill, err, &printed)
			}
		}
		_ = cmd.Process.Kill()
		_, _ = printed.ReadFrom(out)
		_ = cmd.Wait()
		lines := strings.Split(printed.String(), "\n")
		next, err := strconv.ParseUint(lines[0], 10, 64)
		if err != nil || next <= confirmed {
			t.Fatalf("kill %d: after entry %d it printed %q", kill, confirmed, lines)
		}
		confirmed = next + uint64(len(lines)) - 2 // the last line is empty, or was cut off
	}
	e, err := OpenWAL(walIn(dir))
	testutil.Must(t, err)
	defer e.Close()
	all, err := readAll(e)
	if _, ok := all[confirmed]; err != nil || !ok {
		t.Errorf("entry %d is gone: %v", confirmed, err)
	}
}

// openAndRead does what a node does at its start.
func openAndRead(t *testing.T, dir string) (entries map[uint64]raft.Log, term uint64, vote string, err error) {
	t.Helper()
	d, l, err := openLog(t, dir)
	if err != nil {
		return nil, 0, "", err
	}
	defer d.Close()
	defer l.Close()
	if entries, err = readAll(l); err != nil {
		return nil, 0, "", err
	}
	term, err1 := l.GetUint64(KeyTerm)
	cand, err2 := l.Get([]byte("LastVoteCand"))
	return entries, term, string(cand), errors.Join(err1, err2)
}

func TestAFlippedBitIsFoundWhenALogIsOpened(t *testing.T) {
	rng, dir := newRand(t), t.TempDir()
	d, l := mustOpenLog(t, dir)
	for term := range uint64(9) {
		testutil.Must(t, l.SetUint64(KeyTerm, term))
		testutil.Must(t, l.Set([]byte("LastVoteCand"), fmt.Append(nil, "node ", term)))
	}
	for i := range uint64(30) {
		testutil.Must(t, l.StoreLogs(commands(1+3*i, 3, 100+rng.IntN(400))))
	}
	testutil.Must(t, errors.Join(l.Close(), d.Close()))
	want, term, vote, err := openAndRead(t, dir)
	if err != nil || len(want) != 90 {
		t.Fatalf("got %d entries and error %v, want 90", len(want), err)
	}
	files, err := filepath.Glob(filepath.Join(dir, "groups", "001", "*", "*"))
	if err != nil || len(files) < 4 {
		t.Fatalf("got files %v and error %v, want at least 4", files, err)
	}
	files = append(files, filepath.Join(dir, "groups", "001", "votes.db"))
	for _, file := range files {
		content, err := os.ReadFile(file)
		testutil.Must(t, err)
		if isZero(content) {
			continue // the next segment, still empty
		}
		found := 0
		for range 20 {
			damaged, at := flipBit(rng, content)
			testutil.Must(t, replaceFile(newOSFiles(), file, damaged)) // a new file, because bbolt may keep a damaged one locked
			got, gotTerm, gotVote, err := openAndRead(t, dir)
			switch {
			case errors.Is(err, ErrDamaged):
				found++
			case err != nil:
				t.Errorf("%s, byte %d: %v", file, at, err)
			case gotTerm != term || gotVote != vote:
				t.Errorf("%s, byte %d: got term %d and vote %q, want %d and %q", file, at, gotTerm, gotVote, term, vote)
			case !reflect.DeepEqual(got, want) && at < len(bytes.TrimRight(content, "\x00"))-frameHeaderSize:
				t.Errorf("%s, byte %d: the entries changed without an error; got %d", file, at, len(got))
			}
		}
		if found == 0 && filepath.Ext(file) != ".db" { // most of a bbolt file is unused
			t.Errorf("%s: no damage was found", file)
		}
		testutil.Must(t, replaceFile(newOSFiles(), file, content))
	}
}

// A power cut in the middle of a write leaves some sectors as they were: zero. That write
// was never confirmed, so the log ends before it and goes on from there.
func TestATornWriteIsNotDamage(t *testing.T) {
	rng := newRand(t)
	for range 200 {
		wal, next := t.TempDir(), uint64(1)
		config := WALConfig{FS: neverSynced{newOSFiles()}, Dir: wal, SegmentSize: smallSegment}
		open := func() *WAL {
			l, err := OpenWAL(config)
			testutil.Must(t, err)
			return l
		}
		testutil.Must(t, CreateWAL(config))
		l := open()
		for range 1 + rng.IntN(12) {
			logs := commands(next, 1+rng.IntN(4), rng.IntN(1000))
			testutil.Must(t, l.StoreLogs(logs))
			next += uint64(len(logs))
		}
		// raft-wal may still be starting a new file. It is done once the log is open again.
		testutil.Must(t, l.Close())
		l = open()
		files, err := filepath.Glob(filepath.Join(wal, "*.wal"))
		testutil.Must(t, err)
		file := files[len(files)-1]
		before, err := os.ReadFile(file)
		testutil.Must(t, err)
		list, err := os.ReadFile(filepath.Join(wal, segmentsFile))
		testutil.Must(t, err)
		testutil.Must(t, l.StoreLogs(commands(next, 1+rng.IntN(4), 300+rng.IntN(1000))))
		testutil.Must(t, l.Close())
		torn, err := os.ReadFile(file)
		testutil.Must(t, err)
		if bytes.Equal(torn, before) {
			continue // the write went to a new file
		}
		from, to := readIntactPrefix(before).end, len(bytes.TrimRight(torn, "\x00"))
		lost := (from/512 + rng.IntN((to-1)/512-from/512+1)) * 512 // a sector with a part of the write
		clear(torn[lost:min(lost+512, len(torn))])
		copy(torn[min(lost, from):from], before[min(lost, from):from])
		testutil.Must(t, os.WriteFile(file, torn, 0o600))
		// If the write filled the file, raft-wal may have listed the next one already. It
		// does that only after the write is on disk.
		testutil.Must(t, os.WriteFile(filepath.Join(wal, segmentsFile), list, 0o600))
		l = open()
		if last, err := l.LastIndex(); err != nil || last != next-1 {
			t.Errorf("it ends with entry %d, want %d: %v", last, next-1, err)
		}
		for range 10 {
			testutil.Must(t, l.StoreLogs(commands(next, 1, 2000)))
			next++
		}
		if all, err := readAll(l); err != nil || len(all) != int(next-1) {
			t.Errorf("%d entries, want %d: %v", len(all), next-1, err)
		}
		testutil.Must(t, l.Close())
	}
}

// A log that is set aside, or missing, does not come back empty unless the caller says so.
func TestALogThatWasSetAsideIsMissing(t *testing.T) {
	dir := t.TempDir()
	d, l := mustOpenLog(t, dir)
	defer d.Close()
	testutil.Must(t, errors.Join(l.StoreLogs(commands(7, 20, 300)), l.Close(), d.SetAside(1), d.SetAside(1)))
	if _, err := d.OpenLog(1, false); !errors.Is(err, ErrDamaged) {
		t.Errorf("got %v, want ErrDamaged", err)
	}
	kept, _ := filepath.Glob(filepath.Join(dir, "damaged", "*", "groups", "001", "*"))
	testutil.Equal(t, "the files in damaged/, for entries and votes", len(kept), 2)
	l, err := d.OpenLog(1, true)
	testutil.Must(t, err)
	if all, err := readAll(l); len(all) != 0 || err != nil || l.Close() != nil {
		t.Errorf("got %d entries and error %v, want an empty log", len(all), err)
	}
}

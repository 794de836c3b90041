//go:build check

package compat

import (
	"bytes"
	"flag"
	"fmt"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/cluster-test/compat/randomlog"
	"github.com/rlstore/rlstore/cluster-test/compat/script"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

var (
	logSeeds   = flag.String("logs", "", "the `seeds` of the random logs to compare, such as 7 or 1-1000")
	transcript = flag.Bool("transcript", false, "if a random log shows a difference, print all steps that lead to it")
)

const defaultLogs = 20

// A released format never changes. So on any log, this version's state machine must give the same replies and events as
// a release's, store the same bytes, and show the same to its readers.
func TestRandomLogsHaveTheSameEffectAsInEachRelease(t *testing.T) {
	first, last := seedsOfLogs(t)
	if *logSeeds != "" {
		debug.SetGCPercent(800) // the heap is small, and nearly all of it is garbage
	}
	forEach(t, built(releasesFrom("0.4.0")), func(t *testing.T, old *version) {
		playOld := old.startPlayer(t)
		oldest := old.format
		if old == lastRelease[0] { // it stands in for the older releases, with which it was compared
			oldest = releasesFrom("0.4.0")[0].format
		}
		for format := oldest; format <= old.format; format++ {
			for seed := first; seed <= last; seed++ {
				log := randomlog.Generate(seed, format)
				if firstDifference(log.Steps, log.Facts, playOld(log.Steps)) < 0 {
					continue
				}
				steps := withSnapshots(log.Steps)
				t.Fatalf("seed %d (%s) differs from %s. To repeat it, and to see all earlier steps:\n"+
					"go test -tags check,release ./cluster-test/compat -run RandomLogs/%[3]s -logs %[1]d -transcript\n\n%[4]s",
					seed, log.Summary, old.name, describeDifference(steps, script.PlayAll(steps), playOld(steps)))
			}
		}
		t.Logf("the seeds %d to %d show no difference", first, last)
	})
}

func seedsOfLogs(t *testing.T) (first, last uint64) {
	if *logSeeds == "" {
		last = testutil.Seed(t) * defaultLogs
		return last - defaultLogs + 1, last
	}
	from, to, isRange := strings.Cut(*logSeeds, "-")
	if !isRange {
		to = from
	}
	first, err := strconv.ParseUint(from, 10, 64)
	testutil.Must(t, err)
	last, err = strconv.ParseUint(to, 10, 64)
	testutil.Must(t, err)
	if first > last {
		t.Fatalf("-logs %s has no seeds; put the lower one first", *logSeeds)
	}
	return first, last
}

// firstDifference returns the index of the first step whose facts differ or include a panic, or -1.
func firstDifference(steps []script.Step, got, want [][]script.Fact) int {
	isPanic := func(f script.Fact) bool { return f.Name == script.Panic }
	for i, s := range steps {
		if s.Damaged && slices.ContainsFunc(want[i], isPanic) {
			break // this version may do better, and the release can't be fixed
		}
		if !sameFacts(got[i], want[i]) || slices.ContainsFunc(got[i], isPanic) {
			return i
		}
	}
	return -1
}

func sameFacts(a, b []script.Fact) bool {
	return slices.EqualFunc(withSortedSweeps(a), withSortedSweeps(b), script.Fact.Equal)
}

// withSortedSweeps sorts each run of swept buckets, and each run of swept parked levels. A format fixes which records a
// sweep deletes. Their order depends on the layout of the hash index, which can differ even between replicas.
func withSortedSweeps(facts []script.Fact) []script.Fact {
	facts = slices.Clone(facts)
	for start, end := 0, 0; start < len(facts); start = end {
		name := facts[start].Name
		for end < len(facts) && facts[end].Name == name {
			end++
		}
		if name == "swept" || name == "swept parked level" {
			slices.SortFunc(facts[start:end], func(a, b script.Fact) int { return bytes.Compare(a.Data, b.Data) })
		}
	}
	return facts
}

func TestOnlyTheOrderWithinASweepMayDiffer(t *testing.T) {
	names := map[rune]string{
		'a': "swept", 'b': "swept",
		'p': "swept parked level", 'q': "swept parked level",
		'x': "event", 'y': "event",
	}
	facts := func(letters string) (all []script.Fact) {
		for _, letter := range letters {
			all = append(all, script.Fact{Name: names[letter], Data: []byte{byte(letter)}})
		}
		return all
	}
	for other, want := range map[string]bool{
		"baqpxy": true, "apqxy": false, "aapqxy": false, "pqabxy": false, "abpxqy": false, "abpqyx": false,
	} {
		testutil.Equal(t, other+" counts as abpqxy", sameFacts(facts("abpqxy"), facts(other)), want)
	}
}

// withSnapshots adds a snapshot after each entry, so that a difference shows at the entry that causes it.
func withSnapshots(steps []script.Step) (all []script.Step) {
	for _, s := range steps {
		all = append(all, s)
		if s.Action == script.Apply {
			all = append(all, script.Step{Action: script.Snapshot, Machine: s.Machine, Damaged: s.Damaged})
		}
	}
	return all
}

// describeDifference describes the first step that differs, and the entry before it.
func describeDifference(steps []script.Step, got, want [][]script.Fact) string {
	at := firstDifference(steps, got, want)
	if at < 0 {
		return "The difference is gone if the log is played again, with a snapshot after each entry."
	}
	var text strings.Builder
	for i, s := range steps[:at] {
		isCause := i == at-1 && steps[at].Action == script.Snapshot
		if isCause || *transcript && s.Action != script.Snapshot {
			fmt.Fprintf(&text, "step %d: %s\n%s\n\n", i, s, strings.Join(linesOf(got[i]), "\n"))
		}
	}
	gotLines, wantLines := linesOf(got[at]), linesOf(want[at])
	fmt.Fprintf(&text, "step %d: %s\n", at, steps[at])
	fmt.Fprintf(&text, "\nthis version (! marks the lines that differ):\n%s", markDifferences(gotLines, wantLines))
	fmt.Fprintf(&text, "\nthe release:\n%s", markDifferences(wantLines, gotLines))
	return text.String()
}

func linesOf(facts []script.Fact) (lines []string) {
	for _, f := range facts {
		lines = append(lines, strings.Split("  "+f.String(), "\n")...)
	}
	return lines
}

func markDifferences(lines, others []string) string {
	var text strings.Builder
	for _, line := range lines {
		mark := "!"
		if slices.Contains(others, line) {
			mark = " "
		}
		text.WriteString(mark + line + "\n")
	}
	return text.String()
}

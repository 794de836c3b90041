package denials

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

var noon = time.Date(2026, 1, 2, 12, 0, 0, 0, time.UTC)

func anyPolicy(string) bool { return true }

func (l *Log) deny(after time.Duration, key string) {
	l.Add(noon.Add(after), slices.Values([]*api.Denial{{Policy: "api", Key: key}}))
}

// wantCounts checks the counts of the records that a search finds.
func wantCounts(t *testing.T, l *Log, q api.DenialQuery, want ...uint64) {
	t.Helper()
	list, err := l.Search(t.Context(), q, nil, anyPolicy)
	testutil.Must(t, err)
	var got []uint64
	for _, d := range list.Denials {
		got = append(got, d.Count)
	}
	if !slices.Equal(got, want) {
		t.Errorf("got the counts %v, want %v", got, want)
	}
}

func TestRepeatedDenialsAreOneRecordEvenAfterACrash(t *testing.T) {
	l := NewLog(t.TempDir(), 1<<20)
	for _, second := range []time.Duration{0, 30, 60} {
		l.deny(second*time.Second, "k")
		testutil.Must(t, l.flush())
		// Crash in the middle of a line, and restart.
		text, err := os.ReadFile(l.path(file{}))
		testutil.Must(t, err)
		testutil.Must(t, os.WriteFile(l.path(file{}), append(text, `{"first":"20`...), 0o600))
		l = NewLog(l.dir, l.maxBytes)
	}
	wantCounts(t, l, api.DenialQuery{Limit: 9}, 3)
}

func TestSearchFiltersStoredAndPendingRecords(t *testing.T) {
	const key = `a<"b`
	l := NewLog(t.TempDir(), 1<<20)
	for _, second := range []time.Duration{0, 30, 60, 600} {
		l.deny(second*time.Second, key)
		l.deny(second*time.Second, key+"2")
		testutil.Must(t, l.flush())
	}
	l.deny(601*time.Second, key)
	for _, tt := range []struct {
		name  string
		query api.DenialQuery
		want  []uint64
	}{
		{"one key", api.DenialQuery{Key: key, Limit: 9}, []uint64{2, 3}},
		{"since", api.DenialQuery{Key: key, Limit: 9, Since: noon.Add(5 * time.Minute)}, []uint64{2}},
		{"until", api.DenialQuery{Key: key, Limit: 9, Until: noon.Add(5 * time.Minute)}, []uint64{3}},
		{"the newest three", api.DenialQuery{Limit: 3}, []uint64{2, 1, 3}},
	} {
		t.Run(tt.name, func(t *testing.T) { wantCounts(t, l, tt.query, tt.want...) })
	}
}

func TestSearchByTagFindsAllKeysOfOneCustomer(t *testing.T) {
	l := NewLog(t.TempDir(), 1<<20)
	for i, key := range []string{"other", "{a&b}", "{a&b}k1", "{a&b2}k1", "{other}a&b"} {
		for range i + 1 {
			l.deny(time.Duration(i)*time.Second, key)
		}
	}
	wantCounts(t, l, api.DenialQuery{Tag: "a&b", Limit: 9}, 3, 2)
	testutil.Must(t, l.flush())
	wantCounts(t, l, api.DenialQuery{Tag: "a&b", Limit: 9}, 3, 2)
}

func TestAnonymousDenialsAreFoundUnderBothNames(t *testing.T) {
	l := NewLog(t.TempDir(), 1<<20)
	l.Add(noon, slices.Values([]*api.Denial{{Policy: "api", Key: "a"}, {Policy: "api:anonymous", Key: "b"}}))
	testutil.Must(t, l.flush())
	for name, want := range map[string]int{"api": 2, "api:anonymous": 1} {
		list, err := l.Search(t.Context(), api.DenialQuery{Policy: name, Limit: 9}, nil,
			func(policy string) bool { return policy == name })
		testutil.Must(t, err)
		testutil.Equal(t, "denials of "+name, len(list.Denials), want)
	}
}

func TestSearchFailsIfAFileIsUnreadable(t *testing.T) {
	l := NewLog(t.TempDir(), 1<<20)
	testutil.Must(t, os.Mkdir(l.path(file{}), 0o700))
	if list, err := l.Search(t.Context(), api.DenialQuery{Limit: 9}, nil, anyPolicy); err == nil {
		t.Errorf("got %+v, want an error", list)
	}
}

func TestDenialsLostInAFailedWriteCountAsUnrecorded(t *testing.T) {
	l := NewLog(t.TempDir(), 1<<20)
	testutil.Must(t, os.Mkdir(l.path(file{}), 0o700))
	l.deny(0, "a")
	l.deny(time.Minute, "b")
	if l.flush() == nil {
		t.Fatal("writing to a directory succeeded")
	}
	testutil.Must(t, os.Remove(l.path(file{})))
	for _, q := range []api.DenialQuery{{Until: noon}, {Since: noon.Add(time.Minute)}} {
		if list, err := l.Search(t.Context(), q, nil, anyPolicy); err != nil || list.Unrecorded != 2 {
			t.Errorf("%+v: got %+v, %v; want 2 unrecorded denials", q, list, err)
		}
	}
}

func TestAFloodStaysWithinTheSizeAndSaysWhatIsMissing(t *testing.T) {
	l := NewLog(t.TempDir(), 2<<20)
	for round := range 10 {
		for key := range maxRecords + 7 {
			l.deny(time.Duration(round)*time.Hour, fmt.Sprint(key))
		}
		testutil.Must(t, l.flush())
	}
	var size int64
	for _, f := range l.listFiles() {
		size += f.size
	}
	list, err := l.Search(t.Context(), api.DenialQuery{Key: "1", Limit: 100}, nil, anyPolicy)
	testutil.Must(t, err)
	if size > l.maxBytes {
		t.Errorf("the files take %d bytes, want at most %d", size, l.maxBytes)
	}
	kept := len(list.Denials) // one per round
	if kept < 2 {
		t.Fatalf("found %d records, want at least 2", kept)
	}
	if want := uint64(7 * kept); list.Unrecorded != want {
		t.Errorf("Unrecorded = %d, want %d", list.Unrecorded, want)
	}
	if want := list.Denials[kept-1].First; !list.DeletedBefore.Equal(want) {
		t.Errorf("DeletedBefore = %v, want %v", list.DeletedBefore, want)
	}
}

func TestSearchFindsOldRecordsOfALateFlush(t *testing.T) {
	l := NewLog(t.TempDir(), 1<<20)
	for hour := range time.Duration(100) {
		l.deny(hour*time.Hour, hour.String())
	}
	testutil.Must(t, l.flush())
	wantCounts(t, l, api.DenialQuery{Limit: 9, Until: noon.Add(time.Hour)}, 1, 1)
}

func TestAFullPageCountsRunsThatBeganInOlderFiles(t *testing.T) {
	l := NewLog(t.TempDir(), 8<<20)
	for round := range time.Duration(4) {
		testutil.Must(t, l.flush())
		for key := range maxRecords - 1 { // enough to fill a file
			l.deny(round*flushEvery, fmt.Sprint(key))
		}
		l.deny(round*flushEvery+time.Second, "newest")
	}
	wantCounts(t, l, api.DenialQuery{Limit: 2}, 4, 4)
}

func TestOneCallerCannotUseUpTheTimeForLargeBatches(t *testing.T) {
	const noisy, quiet = 1, 2
	l := NewLog(t.TempDir(), 1<<20)
	testutil.Equal(t, "the first batch is admitted", l.CanInspect(noisy, maxOps), true)
	testutil.Equal(t, "another large batch is admitted", l.CanInspect(noisy, 1000), false)
	testutil.Equal(t, "a small batch is admitted", l.CanInspect(noisy, smallBatch), true)
	testutil.Equal(t, "another caller's batch is admitted", l.CanInspect(quiet, 1000), true)
}

func TestOnlyANewSourceStartsARunAndOnlyIfTheQueryAsksForRules(t *testing.T) {
	l := NewLog(t.TempDir(), 1<<20)
	for i, source := range []string{"", api.SourceStore, api.SourceRemembered, api.SourceStore, api.SourceStore} {
		d := &api.Denial{Policy: "api", Key: "k", Source: source, PolicyRevision: uint64(i)}
		l.Add(noon.Add(time.Duration(i)*time.Second), slices.Values([]*api.Denial{d}))
		if i%2 == 1 {
			testutil.Must(t, l.flush())
		}
	}
	for includeRule, want := range map[bool]string{false: "5  0; ", true: "3 store 1; 1 remembered 2; 1  0; "} {
		list, err := l.Search(t.Context(), api.DenialQuery{Limit: 9, IncludeRule: includeRule}, nil, anyPolicy)
		testutil.Must(t, err)
		var got string
		for _, d := range list.Denials {
			got += fmt.Sprintf("%d %s %d; ", d.Count, d.Source, d.PolicyRevision)
		}
		testutil.Equal(t, "the counts, sources and revisions", got, want)
	}
}

func TestAReportedDenialHasTheRuleOfTheOneThatItRepeats(t *testing.T) {
	l := NewLog(t.TempDir(), 1<<20)
	l.Add(noon, slices.Values([]*api.Denial{{Key: "k", Source: api.SourceStore, Limit: 2, PolicyRevision: 7}}))
	l.AddRepeated(noon.Add(9*time.Second), &api.Denial{Key: "k", Source: api.SourceRemembered, Limit: 100}, 9)
	list, err := l.Search(t.Context(), api.DenialQuery{Limit: 9, IncludeRule: true}, nil, anyPolicy)
	testutil.Must(t, err)
	if d := list.Denials[0]; d.Source != api.SourceRemembered || d.Limit != 2 || d.PolicyRevision != 7 {
		t.Errorf("got %+v, want a remembered denial with the limit 2 and the revision 7", d)
	}
}

func TestAKeyUsesOneSlotWhateverItsSources(t *testing.T) {
	l := NewLog(t.TempDir(), 1<<20)
	for i := range maxRecords + 1 {
		for _, source := range []string{api.SourceStore, api.SourceRemembered} {
			l.AddRepeated(noon, &api.Denial{Policy: "api", Key: fmt.Sprint(i), Source: source}, 1)
		}
	}
	wantCounts(t, l, api.DenialQuery{Key: fmt.Sprint(maxRecords - 1), Limit: 9, IncludeRule: true}, 1, 1)
	wantCounts(t, l, api.DenialQuery{Key: fmt.Sprint(maxRecords), Limit: 9})
}

func TestRecordsAreDeletedAfterThirtyDays(t *testing.T) {
	l, now := NewLog(t.TempDir(), 1<<20), time.Now()
	testutil.Must(t, l.Open(now, true))
	stopAt := func(passed time.Time) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		l.Run(ctx, func() bool { return false }, func() []string { return nil }, func() time.Time { return passed },
			slog.Default())
	}
	l.deny(0, "old")
	testutil.Must(t, l.flush())
	testutil.Must(t, os.Chtimes(l.path(file{}), time.Time{}, now.Add(-31*day)))
	l.deny(time.Hour, "new") // it must not keep the old record alive
	stopAt(time.Unix(0, 0))  // the cluster's time is unknown
	wantCounts(t, l, api.DenialQuery{Limit: 9}, 1, 1)
	stopAt(now)
	wantCounts(t, l, api.DenialQuery{Limit: 9}, 1)
	wantCounts(t, l, api.DenialQuery{Key: "old", Limit: 9})
	stopAt(now.Add(31 * day))
	wantCounts(t, l, api.DenialQuery{Limit: 9})
	testutil.Equal(t, "gaps", len(l.Gaps("n1", api.DenialQuery{})), 0)
}

func TestANewLimitStartsANewRecord(t *testing.T) {
	for _, flushes := range []bool{false, true} {
		l := NewLog(t.TempDir(), 1<<20)
		for i, limit := range []int64{12, 12, 40, 40, 40} {
			d := &api.Denial{Key: "k", Source: api.SourceStore, Limit: limit, PolicyRevision: 7}
			l.Add(noon.Add(time.Duration(i)*time.Second), slices.Values([]*api.Denial{d}))
			if flushes {
				testutil.Must(t, l.flush())
			}
		}
		wantCounts(t, l, api.DenialQuery{Limit: 9, IncludeRule: true}, 3, 2)

		// A reported denial has the limit of a later take, so it belongs to the run that it repeats.
		l.AddRepeated(noon.Add(9*time.Second), &api.Denial{Key: "k", Source: api.SourceRemembered, Limit: 100}, 4)
		wantCounts(t, l, api.DenialQuery{Limit: 9}, 7, 2)
		list, err := l.Search(t.Context(), api.DenialQuery{Limit: 9}, nil, anyPolicy)
		testutil.Must(t, err)
		merged := Merge(api.DenialQuery{Limit: 9}, slices.Values([]api.DenialList{list, list}))
		testutil.Equal(t, "the records of two nodes", len(merged.Denials), 2)
	}
}

func TestChangingLimitsCountAgainstTheBoundOnRecords(t *testing.T) {
	l := NewLog(t.TempDir(), 1<<20)
	for limit := range int64(3 * maxRecords) {
		l.Add(noon, slices.Values([]*api.Denial{{Policy: "api", Key: "k", Limit: limit}}))
	}
	if n := len(l.pending); n > maxRecords+1 {
		t.Errorf("%d records are pending, want at most %d", n, maxRecords+1)
	}
}

func TestASearchSaysIfItStopsWithinARun(t *testing.T) {
	l := NewLog(t.TempDir(), 1<<30)
	for number := range maxExtraFiles + 5 {
		at := noon.Add(time.Duration(number) * flushEvery)
		var text []byte
		for _, key := range []string{"a", "b"} {
			line, _ := json.Marshal(api.Denial{Policy: "api", Key: key, Count: 1, First: at, Last: at})
			text = append(append(text, line...), '\n')
		}
		testutil.Must(t, os.WriteFile(l.path(file{number: number}), text, 0o600))
	}
	for key, isCut := range map[string]bool{"": true, "a": false} {
		list, err := l.Search(t.Context(), api.DenialQuery{Key: key, Limit: 1}, nil, anyPolicy)
		testutil.Must(t, err)
		testutil.Equal(t, "a short count", list.Denials[0].Count < maxExtraFiles+5, isCut)
		testutil.Equal(t, "a warning", slices.Contains(list.Incomplete, MayBeginEarlier), isCut)
	}
}

func TestARankingSaysWhenItStopsEarly(t *testing.T) {
	l := NewLog(t.TempDir(), 1<<30)
	const periods = maxRanked/maxRecords + 3
	for period := range periods {
		for key := range maxRecords {
			l.AddRepeated(noon.Add(time.Duration(period)*time.Minute), &api.Denial{Key: fmt.Sprint(key)}, uint64(key))
		}
		testutil.Must(t, l.flush())
	}
	q := api.DenialQuery{ByCount: true, Limit: 1}
	list, err := l.Search(t.Context(), q, nil, anyPolicy)
	testutil.Must(t, err)
	testutil.Contains(t, "the gaps", fmt.Sprint(list.Incomplete), "search a shorter period")
	testutil.Equal(t, "the first key", list.Denials[0].Key, fmt.Sprint(maxRecords-1))

	q.Until = noon.Add(time.Minute)
	list, err = l.Search(t.Context(), q, nil, anyPolicy)
	testutil.Must(t, err)
	testutil.Equal(t, "the gaps in a shorter period", len(list.Incomplete), 0)
	testutil.Equal(t, "its highest count", list.Denials[0].Count, 2*(maxRecords-1))
}

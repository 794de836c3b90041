package activity

import (
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
)

var noon = time.Date(2026, 1, 2, 12, 0, 0, 0, time.UTC)

func all(string) bool { return true }

func (l *Denials) deny(after time.Duration, key string) {
	l.Add(noon.Add(after), 1, 1, slices.Values([]*api.Denial{{Policy: "api", Key: key}}))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestRepeatedDenialsAreOneRecordEvenAfterACrash(t *testing.T) {
	const key = `a<"b`
	l := NewDenials(t.TempDir(), 1<<20)
	for _, second := range []time.Duration{0, 30, 60, 600} {
		l.deny(second*time.Second, key)
		l.deny(second*time.Second, key+"2")
		must(t, l.flush())
		text, _ := os.ReadFile(l.path(file{}))
		must(t, os.WriteFile(l.path(file{}), append(text, `{"first":"20`...), 0o600))
		l = NewDenials(l.dir, l.maxBytes)
	}
	l.deny(601*time.Second, key)
	for want, q := range map[string]api.DenialQuery{
		"[2 3]":   {Key: key, Limit: 9},
		"[2]":     {Key: key, Limit: 9, Since: noon.Add(5 * time.Minute)},
		"[3]":     {Key: key, Limit: 9, Until: noon.Add(5 * time.Minute)},
		"[2 1 3]": {Limit: 3},
	} {
		list, err := l.Search(t.Context(), q, all)
		must(t, err)
		var counts []uint64
		for _, d := range list.Denials {
			counts = append(counts, d.Count)
		}
		if fmt.Sprint(counts) != want {
			t.Errorf("%+v found the counts %v, want %s", q, counts, want)
		}
	}
}

func TestAFloodStaysWithinTheSizeAndSaysWhatIsMissing(t *testing.T) {
	l := NewDenials(t.TempDir(), 2<<20)
	for round := range 10 {
		for key := range maxRecords + 7 {
			l.deny(time.Duration(round)*time.Hour, fmt.Sprint(key))
		}
		must(t, l.flush())
	}
	var size int64
	for _, f := range l.list() {
		size += f.size
	}
	list, err := l.Search(t.Context(), api.DenialQuery{Key: "1", Limit: 100}, all)
	must(t, err)
	if n := len(list.Denials); size > l.maxBytes || n < 2 || list.Unrecorded != uint64(7*n) || !list.DeletedBefore.Equal(list.Denials[n-1].First) {
		t.Errorf("%d bytes, and the search found %+v", size, list)
	}
}

func TestTrafficComparesWithAnHourAgo(t *testing.T) {
	var traffic Traffic
	for second := range 7200 {
		c := api.Counts{Takes: 10, Denied: uint64(second / 4000)}
		traffic.Add(noon.Add(time.Duration(second)*time.Second), api.Anonymous("api"), c)
	}
	node := traffic.Read(noon.Add(2*time.Hour), all)
	got := MergeTraffic(slices.Values([]api.Traffic{node, node}))
	want := api.PolicyTraffic{Now: api.Counts{Takes: 1200, Denied: 120}, HourAgo: api.Counts{Takes: 1200}}
	if got.Policies["api"] != want || got.Points[hour-1] != (api.Counts{Takes: 100, Denied: 10}) {
		t.Errorf("got %+v and %+v", got.Policies, got.Points[hour-1])
	}
	if later := traffic.Read(noon.Add(5*time.Hour), all); later.Policies["api"] != (api.PolicyTraffic{}) {
		t.Errorf("hours later, it still has %+v", later.Policies)
	}
}

package activity

import (
	"slices"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
)

func anyPolicy(string) bool { return true }

func TestTrafficComparesWithAnHourAgo(t *testing.T) {
	noon := time.Date(2026, 1, 2, 12, 0, 0, 0, time.UTC)
	var traffic Traffic
	for second := range 7200 {
		c := api.Counts{Takes: 10, Denied: uint64(second / 4000)}
		traffic.add(noon.Add(time.Duration(second)*time.Second), api.Anonymous("api"), c)
	}
	node := traffic.Read(noon.Add(2*time.Hour), anyPolicy)
	got := mergeTraffic(slices.Values([]api.Traffic{node, node}))
	want := api.PolicyTraffic{Now: api.Counts{Takes: 1200, Denied: 120}, HourAgo: api.Counts{Takes: 1200}}
	if got.Policies["api"] != want {
		t.Errorf("got %+v, want %+v", got.Policies["api"], want)
	}
	if total := got.Totals["api"]; total != 2*3600*10 {
		t.Errorf("the total is %d, want an hour's takes of both nodes", total)
	}
	if last, want := got.Points[stepsPerHour-1], (api.Counts{Takes: 100, Denied: 10}); last != want {
		t.Errorf("the last point is %+v, want %+v", last, want)
	}
	if later := traffic.Read(noon.Add(5*time.Hour), anyPolicy); later.Policies["api"] != (api.PolicyTraffic{}) {
		t.Errorf("after three idle hours: got %+v, want no takes", later.Policies)
	}
}

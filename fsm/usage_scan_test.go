package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func (r *rig) readRows(q UsageQuery) (all []Usage) {
	reader := r.m.ReadUsageFrom(q, r.m.store.Timestamp, 0)
	for rows, ok := reader.Next(); ok; rows, ok = reader.Next() {
		all = append(all, rows...)
	}
	return all
}

func wantSameRows(t *testing.T, what string, got, want []Usage) {
	t.Helper()
	text := func(rows []Usage) string {
		var lines []string
		for _, u := range rows {
			lines = append(lines, fmt.Sprint(u))
		}
		slices.Sort(lines)
		return strings.Join(lines, "\n")
	}
	testutil.Equal(t, what, text(got), text(want))
}

func TestALookupAndASearchFindWhatFullListingsFind(t *testing.T) {
	log, shards := newLogMaker(testutil.Seed(t), 40), family{newRig(t)}
	log.format5 = true
	overflowRows := 0
	for n := 1; n <= 600; n++ {
		for i, s := range log.sets {
			info := s.Clone()
			info.MaxKeys = 4
			log.sets[i] = policy.NewSet(*info)
		}
		if entry := log.entry(); header.Kind(entry) != kindSlots { // only forks move slots here
			shards.apply(entry)
		}
		if n%250 == 0 {
			from, to := log.slotsToFork()
			shards.fork(log.now, from, to)
			shards[0].restart()
		}
		if n%10 == 0 {
			for _, r := range shards {
				overflowRows += checkLookupAndSearch(t, r, log.sets)
			}
		}
	}
	if overflowRows == 0 {
		t.Error("no key has overflowed")
	}
}

func checkLookupAndSearch(t *testing.T, r *rig, sets []*policy.Set) (overflowRows int) {
	var matches []Usage
	for i, set := range sets {
		all, key := r.readRows(UsageQuery{Set: set, Parts: true}), "unused"
		for _, u := range all {
			if u.Key == "" {
				overflowRows++
			} else {
				key = u.Key
			}
			if i > 0 {
				u.OtherPolicy = set.Policy
			}
			if u.Key == "" || strings.Contains(u.Key, "1") {
				matches = append(matches, u)
			}
		}
		own := slices.DeleteFunc(all, func(u Usage) bool { return u.Key != key && u.Key != "" })
		wantSameRows(t, "a lookup", r.readRows(UsageQuery{Set: set, Parts: true, Key: key, OnlyKey: true}), own)
	}
	found := r.readRows(UsageQuery{Set: sets[0], Others: sets[1:], Parts: true, Search: "1"})
	wantSameRows(t, "a search", found, matches)
	return overflowRows
}

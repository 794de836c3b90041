//go:build check

package compat

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/cluster-test/compat/catalogscript"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// lastWithLists has the last release that stored custom limits as complete lists.
var lastWithLists = releasesFrom("0.16.0")[:1]

// Each log ends with entries that only let time pass, which uncovers the lower layers. The release applies them in its
// own format, and this version after finalization or a restore.
func TestRandomLogsOfOverridesKeepTheirMeaning(t *testing.T) {
	first, last := seedsOfLogs(t)
	forEach(t, lastWithLists, func(t *testing.T, old *version) {
		path := old.playerOf(t, "catalogscript", "testdata/catalogplayer")
		playOld := connectTo[catalogscript.Script, []catalogscript.State](t, path)
		const logsPerSeed = 5 // they are much shorter than those of shards
		for seed := first; seed <= last; seed++ {
			for i := range uint64(logsPerSeed) {
				l := newCatalogLog(t, seed*logsPerSeed+i, old.format)
				if diff := diffCatalogs(l, playOld); diff != "" {
					t.Fatalf("seed %d differs from %s; to repeat it, pass -logs %[1]d\n%[3]s\n\nthe log:\n%[4]s",
						seed, old.name, diff, describeEntries(l.entries))
				}
			}
		}
		t.Logf("the seeds %d to %d show no difference", first, last)
	})
}

// diffCatalogs fills a log, and returns the first difference between this version and the release, or "".
func diffCatalogs(l *catalogLog, playOld func(catalogscript.Script) []catalogscript.State) string {
	l.addEdits(10 + l.IntN(50))
	edits, editedAt := len(l.entries), l.now
	for range 12 {
		l.passTime()
	}
	want := playOld(l.script())
	past := pastLog{l, playOld, want}
	for i, got := range mustPlay(l) {
		switch {
		case got.Rejection != want[i].Rejection:
			return fmt.Sprintf("entry %d has the problem %q, want %q", i, got.Rejection, want[i].Rejection)
		case !bytes.Equal(got.Snapshot, want[i].Snapshot):
			return fmt.Sprintf("after entry %d, the snapshot is\n%q\nwant\n%q", i, got.Snapshot, want[i].Snapshot)
		}
		if diff := past.diffSets(i, got, func(string, *wire.LimitSet, *wire.LimitSet) {}); diff != "" {
			return fmt.Sprintf("after entry %d, %s", i, diff)
		}
	}

	format := header.Newest
	if l.IntN(2) == 0 { // without the excuse for format 13
		format = formats.DaysBeneathTrials.Since() - 1
	}
	// Format 12 changes the meaning of a deny on a tag, so a log that has one is upgraded only to format 11.
	if strings.Contains(describeEntries(l.entries), `"key":"{acme}*","action":"deny"`) {
		format = formats.TagDenies.Since() - 1
	}
	finalized := &catalogLog{t: l.t, now: editedAt, entries: slices.Clone(l.entries[:edits])}
	finalized.add(catalogfsm.Command{SetFormat: &catalogfsm.SetFormat{Format: format, Secret: make([]byte, 16)}})

	const restoreID = 2 // the revision after Init
	restored := newCatalogLog(l.t, 0, format)
	restored.now = editedAt
	restored.add(catalogfsm.Command{BeginRestore: &catalogfsm.BeginRestore{}})
	restored.add(catalogfsm.Command{
		AddRestoreChunk: &catalogfsm.AddRestoreChunk{ID: restoreID, Data: want[edits-1].Snapshot},
	})
	restored.add(catalogfsm.Command{FinishRestore: &catalogfsm.FinishRestore{ID: restoreID}})

	excuseUpgrade := excuseFormat11
	if formats.DaysBeneathTrials.In(format) {
		excuseUpgrade = excuseFormat13
	}
	for how, upgraded := range map[string]*catalogLog{"finalization": finalized, "a restore": restored} {
		last := len(upgraded.entries) - 1
		upgraded.entries = append(upgraded.entries, l.entries[edits:]...)
		for i, got := range mustPlay(upgraded)[last:] {
			testutil.Equal(l.t, "the problem after "+how, got.Rejection, "")
			if diff := past.diffSets(edits-1+i, got, excuseUpgrade); diff != "" {
				return fmt.Sprintf("with %s after entry %d, and after entry %d, %s", how, edits-1, edits-1+i, diff)
			}
		}
	}
	return ""
}

func mustPlay(l *catalogLog) []catalogscript.State {
	states, err := catalogscript.Play(l.script())
	testutil.Must(l.t, err)
	return states
}

func excuseFormat11(key string, got, want *wire.LimitSet) {
	got.Revision = want.Revision // finalization and a restore each use one
	if isUnderPermanentAction := want.Action != wire.NoAction && !want.KeepsLimits; isUnderPermanentAction {
		// The action no longer hides the limits of wider targets, but it still decides every take.
		*got = wire.LimitSet{Action: got.Action, Enforcement: got.Enforcement}
		*want = wire.LimitSet{Action: want.Action, Enforcement: want.Enforcement}
	}
	if key == "{acme}" && got.IsNamed { // the pattern {acme}* now names it too
		want.IsNamed = true
	}
}

func excuseFormat13(key string, got, want *wire.LimitSet) {
	excuseFormat11(key, got, want)
	want.HasPlansDay = want.HasPlansDay || got.HasPlansDay // a trial may now have its plan's day
}

// An excuse removes the intended differences between two sets of a key.
type excuse func(key string, got, want *wire.LimitSet)

// pastLog is a log, with the release's state after each entry.
type pastLog struct {
	*catalogLog
	play   func(catalogscript.Script) []catalogscript.State
	states []catalogscript.State
}

// diffSets compares the set of each bucket with the release's after an entry.
func (past pastLog) diffSets(entry int, state catalogscript.State, excuse excuse) string {
	for i, b := range logBuckets() {
		got, want := past.decode(state.Sets[i]), past.decode(past.states[entry].Sets[i])
		gotNext, wantNext := past.decode([]byte(got.Next)), past.decode([]byte(want.Next))
		if announcesMore := got.Until != 0 && want.Until == 0; announcesMore {
			// The release switches only when the layer expires. It must arrive at the set that this version announces.
			want.Until, wantNext = got.Until, past.decode(past.stateAt(entry, got.Until).Sets[i])
			wantNext.Revision, wantNext.Until, wantNext.Next = 0, 0, ""
		}
		got.Next, want.Next = "", ""
		excuse(b.Key, &got, &want)
		excuse(b.Key, &gotNext, &wantNext)
		if !reflect.DeepEqual(got, want) {
			return fmt.Sprintf("%s of %s has\n%+v\nwant\n%+v", b.Key, b.Policy, got, want)
		}
		if got.Until != 0 && !reflect.DeepEqual(gotNext, wantNext) {
			return fmt.Sprintf("from %d on, %s of %s has\n%+v\nwant\n%+v", got.Until, b.Key, b.Policy, gotNext, wantNext)
		}
	}
	return ""
}

// stateAt returns the release's state at a time of day, if nothing is written after an entry. Cluster time stands
// still, because the expiry of a ttl makes a new revision, which announces another set.
func (past pastLog) stateAt(entry int, wall int64) catalogscript.State {
	l := &catalogLog{t: past.t, entries: slices.Clone(past.entries[:entry+1])}
	l.add(catalogfsm.Command{Expire: &catalogfsm.Expire{Clock: catalogfsm.Clock{Wall: wall}}})
	script := l.script()
	script.Skip = entry + 1
	return past.play(script)[0]
}

func (past pastLog) decode(encoded []byte) wire.LimitSet {
	if len(encoded) == 0 {
		return wire.LimitSet{}
	}
	set, _, err := wire.CutLimitSet(encoded)
	testutil.Must(past.t, err)
	return set
}

func describeEntries(entries [][]byte) string {
	var text strings.Builder
	for i, entry := range entries {
		fmt.Fprintf(&text, "%d: %s\n", i, entry[header.Size:])
	}
	return text.String()
}

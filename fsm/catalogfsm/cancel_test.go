package catalogfsm

import (
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestOnlyACommittedSplitIsFinal(t *testing.T) {
	upgrade := &SetFormat{Format: 5, Secret: make([]byte, 16)}
	commit := &CommitSplit{Split{Parent: 1, Child: 2, From: 2048, To: api.Slots - 1}}
	split, cancel, restore := &BeginSplit{To: 4}, &Cancel{Splits: true}, &BeginRestore{}
	type state struct {
		splits                        int
		committed, restoring, refused bool // refused is about the last command
	}
	for name, tt := range map[string]struct {
		commands []command
		want     state
	}{
		"the cancel comes first": {[]command{upgrade, split, cancel, commit}, state{refused: true}},
		"the commit comes first": {[]command{upgrade, split, commit, cancel}, state{splits: 1, committed: true}},
		"a late commit meets another split": {
			[]command{upgrade, split, cancel, &BeginSplit{Slot: new(uint16(7))}, commit}, state{splits: 1, refused: true}},
		"each split needs its own commit":     {[]command{upgrade, split, commit, &FinishSplit{Child: 2}, cancel}, state{}},
		"a split of format 4 may have forked": {[]command{split, upgrade, cancel}, state{splits: 1, committed: true}},
		"a split ends a restore":              {[]command{upgrade, restore, split}, state{splits: 3}},
		"but not a repeated one":              {[]command{upgrade, split, restore, split}, state{splits: 3, restoring: true}},
		"nor one that is done":                {[]command{upgrade, restore, &BeginSplit{To: 1}}, state{restoring: true}},
		"a restore overtakes a split": {
			[]command{upgrade, split, restore, commit}, state{splits: 3, restoring: true, refused: true}},
		"but not a committed one": {
			[]command{upgrade, split, commit, restore}, state{splits: 3, committed: true, refused: true}},
		"a cancel spares another restore": {[]command{upgrade, restore, &Cancel{Restore: 99}}, state{restoring: true}},
	} {
		v, res := splitView(t), &Result{}
		for _, cmd := range tt.commands {
			v = v.cloneForEntry(1)
			res = cmd.apply(v, 0)
		}
		testutil.Equal(t, name, state{len(v.Splits), v.SplitCommitted(), v.PendingRestoreID() != 0, res.Err != nil}, tt.want)
	}
}

package recovery

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/security/access"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/member"
)

// The history of a cluster that cancels two splits, and then makes two others. Shard 1 gets its keys, and forks shard 2, which forks shard 3.
const (
	splitKeys             = 40
	beforeFork            = splitKeys + 2 // indexes of the shards
	firstFork, secondFork = beforeFork + 1, beforeFork + 2

	unaware, canceledPlan, planned, published = 2, 4, 7, 9 // indexes of the catalog
)

// files describes what a node has of a group: a snapshot, unless that is 0, and the log up to last.
type files struct {
	group          uint32
	snapshot, last uint64
}

func splitKey(i int) string { return fmt.Sprintf("key-%d.", i+3) }

// keyOfShard1 returns a key that no fork moves.
func keyOfShard1() string {
	for i := 0; ; i++ {
		if api.Slot(splitKey(i)) < api.Slots/2 {
			return splitKey(i)
		}
	}
}

// splitLogs returns the entries of the catalog, and those of shard 1 followed by that of shard 2.
func splitLogs(t *testing.T) (catalog, shards [][]byte) {
	const slot = api.Slots - 9
	for _, cmd := range []catalogfsm.Command{
		{Init: &catalogfsm.Init{
			ClusterID: oldCluster, SlotMap: api.EvenSlotMap(1), Format: 5, BucketMemory: 1 << 30, Secret: access.NewReceiptSecret(5),
		}},
		{SetPlacement: &catalogfsm.SetPlacement{Placement: catalogfsm.Placement{AssignedNodes: [][]string{{"a"}, {"c", "b"}}}}},
		{BeginSplit: &catalogfsm.BeginSplit{Slot: new(api.Slot(keyOfShard1()))}}, {BeginSplit: &catalogfsm.BeginSplit{To: 3}},
		{Cancel: &catalogfsm.Cancel{Splits: true}},
		{BeginSplit: &catalogfsm.BeginSplit{To: 2}}, {BeginSplit: &catalogfsm.BeginSplit{Slot: new(uint16(slot))}},
		{FinishSplit: &catalogfsm.FinishSplit{Child: 2}}, {FinishSplit: &catalogfsm.FinishSplit{Child: 3}},
	} {
		data, err := catalogfsm.Encode(1, cmd)
		testutil.Must(t, err)
		catalog = append(catalog, data)
	}
	for i := range uint64(beforeFork) {
		shards = append(shards, entry(t, 1, i+1).Data)
	}
	shards = append(shards,
		fsm.EncodeFork(50, fsm.Fork{Version: 2, Child: 2, From: api.Slots / 2, To: api.Slots - 1, MemoryLimit: 2 << 30}),
		fsm.EncodeFork(50, fsm.Fork{Version: 3, Child: 3, From: slot, To: slot, MemoryLimit: 1 << 42}))
	for _, data := range slices.Concat(catalog, shards[beforeFork:]) {
		header.SetFormat(data, 5)
	}
	return catalog, shards
}

// writeSplitNode makes a data directory. Its node.json lists all groups but unlisted.
func writeSplitNode(t *testing.T, groups []files, unlisted uint32) string {
	path := filepath.Join(t.TempDir(), "n")
	d, err := disk.Open(path)
	testutil.Must(t, err)
	node := disk.NodeState{MemberID: "a", ClusterID: oldCluster, Shards: 1, ClusterFormat: 5, Held: []uint32{0}}
	catalog, shards := splitLogs(t)
	for _, f := range groups {
		s, entries := newState(0), catalog
		if f.group > 0 {
			s, entries = newState(1), shards
		}
		if f.group > 0 && f.group != unlisted {
			node.Held = append(node.Held, f.group)
		}
		var logged []*raft.Log
		for i, data := range entries[:f.last] {
			s.Index, s.Term = uint64(i+1), 1
			result, err := s.machine.Apply(s.Index, data)
			testutil.Must(t, err)
			if a, ok := result.(*fsm.Applied); ok && a.Forked != nil && s.ID < f.group {
				s = s.child(a.Forked.Child, a.Forked.Machine)
			}
			if s.Index == f.snapshot {
				testutil.Must(t, s.save(d, member.Member{ID: "a", Raft: "127.0.0.1:9101"}))
			} else if s.Index > f.snapshot {
				logged = append(logged, &raft.Log{Index: s.Index, Term: 1, Data: data})
			}
		}
		if logged != nil {
			log, err := d.OpenLog(f.group, true)
			testutil.Must(t, err)
			testutil.Must(t, errors.Join(log.StoreLogs(logged), log.Close()))
		}
	}
	testutil.Must(t, errors.Join(node.Save(d), d.Close()))
	return path
}

func TestEachSlotIsRecoveredOnceAtEveryStepOfASplit(t *testing.T) {
	catalog := func(last uint64) files { return files{0, 0, last} }
	oldParent, forkInLog, parent := files{1, 0, beforeFork}, files{1, 0, firstFork}, files{1, firstFork, firstFork}
	child, forkedChild := files{2, firstFork, firstFork}, files{2, firstFork, secondFork}
	grandchild := files{3, secondFork, secondFork}
	for _, test := range []struct {
		name     string
		nodes    [][]files
		unlisted uint32
		want     string // where each shard comes from
	}{
		{"only planned", [][]files{{catalog(planned), oldParent}}, 0, "[own]"},
		{"forked", [][]files{{catalog(planned), forkInLog}}, 0, "[own 1]"},
		{"the child is half written", [][]files{{catalog(planned), forkInLog, forkedChild}}, 2, "[own 1]"},
		{"not published", [][]files{{catalog(planned), forkInLog, child}}, 0, "[own own]"},
		{"done", [][]files{{catalog(published), parent}, {forkedChild}, {grandchild}}, 0, "[own own own]"},
		{"only the catalog knows", [][]files{{catalog(published), oldParent}}, 0, "[own 1 1]"},
		{"only a child knows", [][]files{{catalog(unaware), oldParent}, {forkedChild}}, 0, "[own own 2]"},
		{"only a grandchild knows", [][]files{{catalog(unaware), oldParent}, {grandchild}}, 0, "[own 1 own]"},
		{"another copy has the fork", [][]files{{catalog(planned), parent}, {forkInLog}}, 0, "[own 1]"},
		{"missing children", [][]files{{catalog(published), parent}}, 0, "[own lost[b c] lost[b c]]"},
		{"no catalog", [][]files{{parent}, {child}}, 0, "[own own]"},
		{"no catalog and no parent", [][]files{{grandchild}}, 0, "[lost[] lost[] own]"},
		{"an unknown child", [][]files{{catalog(unaware), parent}}, 0, "[own lost[]]"},
		{"a canceled plan", [][]files{{catalog(canceledPlan), parent}, {forkedChild}, {grandchild}}, 0, "[own own own]"},
		{"a canceled plan and no child", [][]files{{catalog(canceledPlan), parent}}, 0, "[own lost[]]"},
		{"a canceled plan and an old parent", [][]files{{catalog(canceledPlan), oldParent}, {child}}, 0, "[own own]"},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			var dirs, origins []string
			for _, groups := range test.nodes {
				dirs = append(dirs, writeSplitNode(t, groups, test.unlisted))
			}
			report, err := Recover(Options{DataDir: dirs[0], From: dirs[1:], Write: true})
			testutil.Must(t, err)
			for _, g := range report.Groups[1:] {
				switch {
				case g.Lost:
					origins = append(origins, fmt.Sprint("lost", g.AssignedNodes))
				case g.Parent != 0:
					origins = append(origins, fmt.Sprint(g.Parent))
				default:
					origins = append(origins, "own")
				}
			}
			testutil.Equal(t, "the shards", fmt.Sprint(origins), test.want)
			first := report.Groups[1] // no directory is from one of the assigned nodes
			testutil.Equal(t, "shard 1 may be outdated", first.Outdated, first.AssignedNodes != nil)
			wantConsistent(t, report)
		})
	}
}

// wantConsistent compares the shards in the new directory with its catalog.
func wantConsistent(t *testing.T, report *Report) {
	sources, err := openSources(report.NewDataDir, nil)
	testutil.Must(t, err)
	defer sources[0].Close()
	copies := newFinder(sources)
	catalog, err := copies.newest(0)
	testutil.Must(t, err)
	v := catalog.catalog.View()
	testutil.Equal(t, "splits or a placement are left", len(v.Splits) > 0 || v.IsPlaced(), false)
	testutil.Equal(t, "shards", v.Shards(), len(report.Groups)-1)
	testutil.Equal(t, "a shard has no slots", slices.Contains(v.SlotCounts()[1:], 0), false)
	testutil.Equal(t, "bucket-memory", v.Settings.BucketMemory, 1<<30)
	buckets := map[uint32]int{}
	for i := range splitKeys {
		buckets[v.Route(api.Slot(splitKey(i)))]++
	}
	for _, g := range report.Groups[1:] {
		s, err := copies.newest(g.ID)
		testutil.Must(t, err)
		if g.Lost {
			continue
		}
		ranges := slices.DeleteFunc(slices.Clone(v.SlotMap.Ranges), func(r api.SlotRange) bool { return r.Shard != g.ID })
		testutil.Equal(t, "slots", fmt.Sprint(s.shard.Slots()), fmt.Sprint(ranges))
		testutil.Equal(t, "the slot map's version", s.shard.Stats().SlotMapVersion, v.SlotMapVersion())
		testutil.Equal(t, "buckets", s.shard.Stats().Buckets, buckets[g.ID])
	}
}

package recovery

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/member"
)

const oldCluster = "0123456789abcdef0123456789abcdef"

// shardLog describes a node's files of a shard. Entry 1 limits its memory, entry 2 assigns the shard's
// slots, and each later entry adds a bucket.
type shardLog struct {
	snapshots []uint64 // their indexes, oldest first
	first     uint64   // of the log
	last      uint64
	term      uint64 // of the last entry; those before it have term 1
}

// bucketsAt returns how many buckets the shard has at an index.
func bucketsAt(index uint64) int { return int(index) - 2 }

// writeNode makes the data directory of a stopped node of a cluster with two shards.
func writeNode(t *testing.T, name, cluster string, shards ...shardLog) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	d, err := disk.Open(path)
	testutil.Must(t, err)
	self := member.Member{ID: member.ID(name), Raft: "127.0.0.1:9101"}
	for i, s := range append([]shardLog{{first: 1, last: 3, term: 1}}, shards...) {
		group, machine := uint32(i), newState(uint32(i))
		var logged []*raft.Log
		for index := uint64(1); index <= s.last; index++ {
			l := entry(t, group, index)
			if index == s.last {
				l.Term = s.term
			}
			if index >= s.first {
				logged = append(logged, l)
			}
			if l.Type == raft.LogCommand {
				if _, err := machine.machine.Apply(l.Index, l.Data); err != nil {
					t.Fatal(err)
				}
			}
			machine.Index, machine.Term = l.Index, l.Term
			if len(s.snapshots) > 0 && index == s.snapshots[0] {
				s.snapshots = s.snapshots[1:]
				testutil.Must(t, machine.save(d, self))
			}
		}
		log, err := d.OpenLog(group, true)
		testutil.Must(t, err)
		testutil.Must(t, errors.Join(log.StoreLogs(logged), log.Close()))
	}
	node := disk.NodeState{
		MemberID: member.ID(name), ClusterID: cluster, Shards: len(shards),
		Members: []member.Member{self, {ID: "other", Raft: "127.0.0.1:9102"}}, GroupsCreated: true,
		AuthEnabled: true, ClusterFormat: 2,
	}
	testutil.Must(t, errors.Join(node.Save(d), d.Close()))
	return path
}

func entry(t *testing.T, group uint32, index uint64) *raft.Log {
	t.Helper()
	l := &raft.Log{Index: index, Term: 1, Type: raft.LogCommand, AppendedAt: time.Unix(int64(index), 0).UTC()}
	doc, errs := policydoc.Parse([]byte("limits: [{rate: 10, per: 1h}]"), "p")
	if errs != nil {
		t.Fatal(errs)
	}
	var err error
	switch {
	case group == 0 && index == 1:
		l.Type = raft.LogConfiguration
	case index == 1:
		l.Data = fsm.EncodeMemoryLimit(index, 1<<30)
	case group == 0 && index == 2:
		first := &catalogfsm.Init{ClusterID: oldCluster, SlotMap: api.EvenSlotMap(2), Format: 2}
		l.Data, err = catalogfsm.Encode(index, catalogfsm.Command{Init: first})
	case group == 0:
		l.Data, err = catalogfsm.Encode(index, catalogfsm.Command{PutPolicy: &catalogfsm.PutPolicy{Policy: doc}})
	case index == 2:
		l.Data = fsm.EncodeSlots(index, 1, []api.SlotRange{{From: 0, To: api.Slots - 1, Shard: group}})
	default:
		doc.Revision = 40 // newer than the catalog
		b := &wire.Batch{}
		b.Add(wire.Op{Kind: wire.Take, PolicyIndex: b.AddPolicy("p"), Cost: 1, Key: fmt.Sprintf("key-%d.", index)})
		var w fsm.EntryWriter
		w.Add(b, []*policy.Set{policy.Resolve(&doc)})
		l.Data = w.Seal(index)
	}
	testutil.Must(t, err)
	return l
}

// flipBit corrupts the first occurrence of text in the only file that matches the pattern.
func flipBit(t *testing.T, pattern, text string) {
	t.Helper()
	files, err := filepath.Glob(pattern)
	if err != nil || len(files) != 1 {
		t.Fatalf("%s: %v, %v", pattern, files, err)
	}
	b, err := os.ReadFile(files[0])
	testutil.Must(t, err)
	at := bytes.Index(b, []byte(text))
	if at < 0 {
		t.Fatalf("no %q in %s", text, files[0])
	}
	b[at] ^= 1
	testutil.Must(t, os.WriteFile(files[0], b, 0o600))
}

func contents(t *testing.T, dir string) map[string]string {
	t.Helper()
	all := map[string]string{}
	err := filepath.WalkDir(dir, func(path string, d os.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		b, err := os.ReadFile(path)
		all[path] = string(b)
		return err
	})
	testutil.Must(t, err)
	return all
}

func TestEntriesBeforeTheDamageAreRecovered(t *testing.T) {
	whole := shardLog{snapshots: []uint64{10, 20}, first: 5, last: 30, term: 2}
	for _, test := range []struct {
		name   string
		log    shardLog
		damage [][2]string // file of shard 1, and a text in it
		index  uint64
		cutOff bool
		lost   bool
	}{
		{"nothing is damaged", whole, nil, 30, false, false},
		{"no snapshot was taken yet", shardLog{first: 1, last: 8, term: 1}, nil, 8, false, false},
		{"a log entry", whole, [][2]string{{"wal/*.wal", "key-25."}}, 24, true, false},
		{"a log entry that the snapshot covers", whole, [][2]string{{"wal/*.wal", "key-15."}}, 30, false, false},
		{"the list of log files", whole, [][2]string{{"wal/segments.json", "BaseIndex"}}, 20, true, false},
		{"the newest snapshot, and the log follows the older one", whole,
			[][2]string{{"snapshots/*-20-*/state.bin", "key-5."}}, 30, false, false},
		{"the newest snapshot, and the log starts after the older one",
			shardLog{snapshots: []uint64{10, 20}, first: 15, last: 30, term: 2},
			[][2]string{{"snapshots/*-20-*/state.bin", "key-5."}}, 10, true, false},
		{"all snapshots", shardLog{snapshots: []uint64{10}, first: 5, last: 30, term: 2},
			[][2]string{{"snapshots/*/state.bin", "key-5."}}, 1, false, true},
	} {
		t.Run(test.name, func(t *testing.T) {
			dir := writeNode(t, "n1", oldCluster, test.log, whole)
			for _, d := range test.damage {
				flipBit(t, filepath.Join(dir, "groups/001", d[0]), d[1])
			}
			before := contents(t, dir)
			report, err := Recover(Options{DataDir: dir, Write: true})
			testutil.Must(t, err)
			g := report.Groups[1]
			want := max(0, bucketsAt(test.index))
			testutil.Equal(t, "index", g.Index, test.index)
			testutil.Equal(t, "cut off", g.CutOff, test.cutOff)
			testutil.Equal(t, "lost", g.Lost, test.lost)
			testutil.Equal(t, "buckets", g.Buckets, want)
			if (test.cutOff || test.lost) && len(report.Damaged) == 0 {
				t.Error("the report does not say what is damaged")
			}
			if g := report.Groups[2]; g.Index != 30 || g.Buckets != bucketsAt(30) {
				t.Errorf("the intact shard is %+v, want all 30 entries", g)
			}
			for path, b := range contents(t, dir) {
				if b != before[path] {
					t.Errorf("%s was changed", path)
				}
			}
			again, err := Recover(Options{DataDir: report.NewDataDir})
			testutil.Must(t, err)
			testutil.Equal(t, "cluster id", again.ClusterID, report.NewClusterID)
			testutil.Equal(t, "the cluster id is new", again.ClusterID != oldCluster, true)
			testutil.Equal(t, "damaged files", len(again.Damaged), 0)
			testutil.Equal(t, "buckets", again.Groups[1].Buckets, g.Buckets)
			testutil.Equal(t, "policies", again.Groups[0].Policies, 1)
		})
	}
}

func TestEachShardIsReadFromTheDirectoryWithItsNewestEntries(t *testing.T) {
	n1 := writeNode(t, "n1", oldCluster, shardLog{first: 1, last: 9, term: 1}, shardLog{first: 1, last: 9, term: 1})
	n2 := writeNode(t, "n2", oldCluster, shardLog{first: 1, last: 12, term: 1}, shardLog{first: 1, last: 5, term: 1})
	n3 := writeNode(t, "n3", oldCluster, shardLog{first: 1, last: 5, term: 1}, shardLog{first: 1, last: 7, term: 3})
	report, err := Recover(Options{DataDir: n1, From: []string{n1, n2, n3}})
	testutil.Must(t, err)
	for i, want := range []Group{{From: n1, Index: 3}, {From: n2, Index: 12}, {From: n3, Index: 7}} {
		if got := report.Groups[i]; got.From != want.From || got.Index != want.Index {
			t.Errorf("shard %d comes from %s, up to %d; want %s and %d", i, got.From, got.Index, want.From, want.Index)
		}
	}
	if _, err := os.Stat(n1 + "-recovered"); err == nil {
		t.Error("it wrote a directory without Options.Write")
	}
}

func TestDirectoriesOfDifferentClustersAreRefused(t *testing.T) {
	n1 := writeNode(t, "n1", oldCluster, shardLog{first: 1, last: 5, term: 1})
	foreign := writeNode(t, "n4", strings.Repeat("f", 32), shardLog{first: 1, last: 5, term: 1})
	_, err := Recover(Options{DataDir: n1, From: []string{foreign}})
	if err == nil || !strings.Contains(err.Error(), "different clusters") {
		t.Errorf("got %v, want an error about different clusters", err)
	}
}

// Otherwise, an old build would report the files as damaged.
func TestADirectoryInANewerFormatIsRefused(t *testing.T) {
	n1 := writeNode(t, "n1", oldCluster, shardLog{first: 1, last: 5, term: 1})
	defer func(newest uint8) { header.Newest = newest }(header.Newest)
	header.Newest = 1
	_, err := Recover(Options{DataDir: n1})
	if err == nil || !strings.Contains(err.Error(), "run a newer version") {
		t.Errorf("got %v, want an error that asks for a newer version", err)
	}
}

// A node may stop before it has saved the cluster's new format in node.json.
func TestTheNewDirectoryRecordsTheFormatOfItsData(t *testing.T) {
	editNodeFile := func(path string, edit func(*disk.NodeState)) {
		d, err := disk.Open(path)
		testutil.Must(t, err)
		defer d.Close()
		f, err := disk.OpenNodeFile(d, path)
		testutil.Must(t, err)
		state := f.Get()
		edit(&state)
		testutil.Must(t, state.Save(d))
	}
	n1 := writeNode(t, "n1", oldCluster, shardLog{first: 1, last: 5, term: 1})
	editNodeFile(n1, func(s *disk.NodeState) { s.ClusterFormat = 0 })
	report, err := Recover(Options{DataDir: n1, Write: true})
	testutil.Must(t, err)
	editNodeFile(report.NewDataDir, func(s *disk.NodeState) { testutil.Equal(t, "the format", s.ClusterFormat, 2) })
}

func TestALostCatalogKeepsTheSettingsThatOtherFilesKnow(t *testing.T) {
	dir := writeNode(t, "n1", oldCluster, shardLog{first: 1, last: 5, term: 1})
	flipBit(t, filepath.Join(dir, "groups/000/wal/segments.json"), "BaseIndex")
	report, err := Recover(Options{DataDir: dir, Write: true})
	if err != nil || !report.Groups[0].Lost {
		t.Fatalf("got %+v, %v; want a lost catalog", report, err)
	}
	d, err := disk.Open(report.NewDataDir)
	testutil.Must(t, err)
	defer d.Close()
	s := newState(0)
	if _, err := s.load(&source{Dir: d}); err != nil {
		t.Fatal(err)
	}
	if v := s.catalog.View(); v.Revision < 40 || !v.AuthEnabled || v.Settings.BucketMemory != 1<<30 {
		t.Errorf("the catalog has revision %d, auth %v and a memory limit of %d; want at least 40, true and 1 GiB",
			v.Revision, v.AuthEnabled, v.Settings.BucketMemory)
	}
	testutil.Equal(t, "the format", s.catalog.View().Format, 2)
}

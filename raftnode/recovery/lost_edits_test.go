package recovery

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
	"github.com/rlstore/rlstore/internal/security/access"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/raftnode/disk"
)

// lostCluster is a cluster with one shard and the policy p, in which everything happens at one moment.
type lostCluster struct {
	t       *testing.T
	format  uint8
	catalog *catalogfsm.Machine
	logs    [2][]*raft.Log
}

var lostAt = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

func newLostCluster(t *testing.T, format uint8) *lostCluster {
	c, slots := &lostCluster{t: t, format: format, catalog: catalogfsm.New()}, api.EvenSlotMap(1)
	init := &catalogfsm.Init{ClusterID: oldCluster, SlotMap: slots, Format: format, Secret: access.NewReceiptSecret(format)}
	c.change(catalogfsm.Command{Init: init})
	doc, _ := policydoc.Parse([]byte("{limits: [{rate: 10, per: 10h}], block_for: 30m}"), "p")
	c.change(catalogfsm.Command{PutPolicy: &catalogfsm.PutPolicy{Policy: doc}})
	c.append(1, fsm.EncodeSlots(1, 1, slots.Ranges))
	c.append(1, fsm.EncodeClock(1, lostAt.UnixNano()))
	return c
}

func (c *lostCluster) append(group int, entry []byte) (index uint64) {
	header.SetFormat(entry, c.format)
	index = uint64(len(c.logs[group]) + 1)
	c.logs[group] = append(c.logs[group], &raft.Log{Index: index, Term: 1, Data: entry, AppendedAt: lostAt})
	return index
}

func (c *lostCluster) change(cmd catalogfsm.Command) {
	entry, err := catalogfsm.Encode(1, cmd)
	testutil.Must(c.t, err)
	res, err := c.catalog.Apply(c.append(0, entry), entry)
	testutil.Must(c.t, err)
	testutil.Equal(c.t, "the error", res.Err, nil)
}

func (c *lostCluster) override(key, action string, ttl time.Duration) {
	o := api.Override{Key: key, Action: action, TTL: api.Duration(ttl)}
	c.change(catalogfsm.Command{PutOverride: &catalogfsm.PutOverride{Policy: "p", Override: o}})
}

func takeEntry(catalog *catalogfsm.Machine, key string, cost int64) []byte {
	set, _ := catalog.View().LimitSet("p")
	var b wire.Batch
	b.Add(wire.Op{Kind: wire.Take, Key: key, Cost: cost})
	var w fsm.EntryWriter
	w.Add(&b, []*policy.Set{set.ForKey(key)})
	return w.Seal(1)
}

func (c *lostCluster) take(key string, cost int64) { c.append(1, takeEntry(c.catalog, key, cost)) }

// recover returns the report, and a function that takes from the new cluster.
func (c *lostCluster) recover(after time.Duration) (_ *Report, take func(key string, cost int64) wire.Result) {
	t, path := c.t, filepath.Join(c.t.TempDir(), "n1")
	old, err := disk.Open(path)
	testutil.Must(t, err)
	for group, entries := range c.logs {
		log, err := old.OpenLog(uint32(group), true)
		testutil.Must(t, err)
		testutil.Must(t, errors.Join(log.StoreLogs(entries), log.Close()))
	}
	node := disk.NodeState{MemberID: "n1", ClusterID: oldCluster, Shards: 1, GroupsCreated: true}
	testutil.Must(t, errors.Join(node.Save(old), old.Close()))
	report, err := Recover(Options{DataDir: path, Write: true, Now: func() time.Time { return lostAt.Add(after) }})
	testutil.Must(t, err)

	d, err := disk.Open(report.NewDataDir)
	testutil.Must(t, err)
	defer d.Close()
	catalog, shard := newState(0), newState(1)
	for _, s := range []*state{catalog, shard} {
		damage, err := s.load(&source{Dir: d})
		testutil.Must(t, errors.Join(append(damage, err)...))
	}
	return report, func(key string, cost int64) (res wire.Result) {
		shard.Index++
		applied, err := shard.shard.Apply(shard.Index, takeEntry(catalog.catalog, key, cost))
		testutil.Must(t, err)
		reply, err := wire.DecodeReply(applied.Replies[0])
		testutil.Must(t, err)
		_, err = reply.Next(&res)
		testutil.Must(t, err)
		return res
	}
}

func TestTakesFollowTheCatalogThatSurvives(t *testing.T) {
	for _, format := range []uint8{3, header.Newest} {
		c := newLostCluster(t, format)
		c.take("k", 3)
		c.override("k", api.ActionDeny, 0)
		c.take("k", 1)
		c.logs[0] = c.logs[0][:len(c.logs[0])-1]

		report, take := c.recover(0)
		testutil.Equal(t, "the policies with lost changes", fmt.Sprint(report.Reverted), "[p]")
		res := take("k", 1)
		testutil.Equal(t, "the status", res.Status, wire.StatusAllowed)
		testutil.Equal(t, "the tokens left", res.Limits[0].Remaining, 6)
	}
}

// The expiry gives the policy the same revision as the lost edit did.
func TestAnOverrideThatExpiresHidesNoLostEdit(t *testing.T) {
	for _, format := range []uint8{3, header.Newest} {
		c := newLostCluster(t, format)
		c.override("other", api.ActionAllow, time.Minute)
		c.take("k", 3)
		c.override("k", api.ActionDeny, 0)
		c.take("k", 1)
		c.logs[0] = c.logs[0][:len(c.logs[0])-1]

		report, take := c.recover(time.Hour)
		testutil.Equal(t, "the policies with lost changes", fmt.Sprint(report.Reverted), "[p]")
		testutil.Equal(t, "the status", take("k", 1).Status, wire.StatusAllowed)
	}
}

func TestTheTimeUntilTheRecoveryCounts(t *testing.T) {
	for _, format := range []uint8{3, header.Newest} {
		c := newLostCluster(t, format)
		c.take("blocked", 10)
		c.take("blocked", 1)
		c.override("ended", api.ActionDeny, time.Hour)
		c.override("lasts", api.ActionDeny, 3*time.Hour)

		report, take := c.recover(2 * time.Hour)
		testutil.Equal(t, "the policies with lost changes", len(report.Reverted), 0)
		testutil.Equal(t, "the tokens left after the block", take("blocked", 1).Limits[0].Remaining, 1)
		testutil.Equal(t, "the status after an override", take("ended", 1).Status, wire.StatusAllowed)
		testutil.Equal(t, "the status during an override", take("lasts", 1).Status, wire.StatusDenied)
	}
}

func TestACopyOfASnapshotKeepsItsTime(t *testing.T) {
	before := time.Now().Truncate(time.Millisecond)
	path := writeNode(t, "n1", oldCluster, shardLog{snapshots: []uint64{5}, first: 1, last: 5, term: 1})
	after := time.Now()
	d, err := disk.Open(path)
	testutil.Must(t, err)
	defer d.Close()
	files, err := d.SnapshotFiles(1)
	testutil.Must(t, err)
	copiedAt := after.Add(time.Hour)
	testutil.Must(t, os.Chtimes(files[0].StatePath(), copiedAt, copiedAt))

	s := newState(1)
	damage, err := s.load(&source{Dir: d})
	testutil.Must(t, errors.Join(append(damage, err)...))
	if s.timestampedAt.Before(before) || s.timestampedAt.After(after) {
		t.Errorf("the snapshot is dated %v, but was taken between %v and %v", s.timestampedAt, before, after)
	}
}

func TestARestoreThatOnlyAShardHasFinishedIsReported(t *testing.T) {
	c := newLostCluster(t, header.Newest)
	c.append(1, fsm.EncodeRestoreChunk(1, 3, 0, nil))
	c.append(1, fsm.EncodeRestoreEnd(1, 3, true))
	report, _ := c.recover(0)
	testutil.Equal(t, "an unfinished restore", report.UnfinishedRestore, true)
}

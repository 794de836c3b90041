package backup

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/raftnode/group"
	"github.com/rlstore/rlstore/snapshot"
)

// contents summarizes a backup.
type contents struct {
	savedAt    int64 // time of day in nanoseconds since 1970
	catalog    *catalogfsm.Machine
	keys       map[string]int // number of buckets by policy
	shards     int
	leases     int   // see [api.Snapshot.UnconfirmedLeases]
	format     uint8 // the newest of any group; they differ if an upgrade was finalized during the backup
	hadWebhook bool  // the shards know that much; a backup never has the URL
}

// read checks a whole backup, and passes every shard's state to the callback.
func read(r io.Reader, each func(*fsm.Machine) error) (saved contents, err error) {
	saved.keys = map[string]int{}
	saved.savedAt, err = snapshot.ReadBackup(r, func(id uint32, file io.Reader) error {
		if id == group.CatalogID {
			saved.catalog = catalogfsm.New()
			if err := saved.catalog.LoadSnapshot(file); err != nil {
				return err
			}
			saved.format = max(saved.format, saved.catalog.View().Format)
			return checkHistories(saved.catalog.View())
		}
		saved.shards++
		shard := fsm.New(id, fsm.Options{})
		if err := shard.LoadSnapshot(file); err != nil {
			return err
		}
		saved.format = max(saved.format, shard.Stats().Format)
		saved.hadWebhook = saved.hadWebhook || shard.Stats().Webhook.Seed != 0
		saved.leases += shard.UnconfirmedLeases()
		for policy, n := range shard.CountKeys() {
			saved.keys[policy] += n
		}
		return each(shard)
	})
	if err == nil && saved.catalog == nil {
		err = errors.New("the snapshot has no catalog")
	}
	return saved, err
}

// checkHistories rejects a forged history that contains another policy's document. A revert would store that
// document under its own name, even if the caller's token is limited to another namespace.
func checkHistories(catalog *catalogfsm.View) error {
	for name, p := range catalog.Policies() {
		for _, r := range p.Revisions() {
			if r.Document != nil && r.Document.Name != name {
				return fmt.Errorf("the history of policy %s contains a different policy, %.80q", name, r.Document.Name)
			}
		}
	}
	return nil
}

// describe returns the summary that operators see.
func (c *contents) describe() api.Snapshot {
	view := c.catalog.View()
	s := api.Snapshot{
		ClusterID: view.ClusterID, SavedAt: time.Unix(0, c.savedAt).UTC().Truncate(time.Second),
		Shards: c.shards, Policies: []api.SnapshotPolicy{}, UnconfirmedLeases: c.leases,
	}
	for _, p := range view.Documents() {
		bans := view.Policy(p.Name).OverrideList("", 1, 0).TotalBans
		s.Policies = append(s.Policies, api.SnapshotPolicy{Name: p.Name, Buckets: c.keys[p.Name], Bans: bans})
	}
	for _, t := range view.Tokens(0) {
		s.Tokens = append(s.Tokens, t.Name)
	}
	for name, n := range c.keys {
		if view.Policy(name) == nil {
			s.OtherBuckets += n
		}
	}
	return s
}

// Inspect checks a whole backup written by [Service.Save], and describes it.
func Inspect(r io.Reader) (api.Snapshot, error) {
	saved, err := read(r, func(*fsm.Machine) error { return nil })
	if err != nil {
		return api.Snapshot{}, err
	}
	return saved.describe(), nil
}

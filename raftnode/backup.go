package raftnode

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/snapshot"
)

var errRestoring = api.NewProblem(api.NoLeader, "a restore interrupted the save; save again")

// SaveSnapshot writes a backup of the whole cluster to w. The backup contains every change that was
// confirmed before the call. It is made from this node's own replicas, so it adds no load to the leaders.
// Errors either come from w or are *api.Problem.
func (n *Node) SaveSnapshot(ctx context.Context, w io.Writer) error {
	groups := n.groups()
	if err := groups.checkFormed(); err != nil {
		return err
	}
	// Catch up with all groups before writing anything, so that the caller can still use another node.
	if err := groups.catalog.catchUp(ctx); err != nil {
		return err
	}
	restored := n.catalog.View().Restored
	for _, s := range groups.shards {
		if err := s.catchUp(ctx); err != nil {
			return err
		}
		if restored != 0 && s.buckets.Stats().Restoring == restored {
			return errRestoring
		}
	}
	a := snapshot.NewArchiveWriter(w, n.cfg.WallClock())
	for _, s := range groups.shards {
		c := s.buckets.Capture().ForBackup()
		err := a.Add(s.ID, c)
		c.Release()
		if err != nil {
			return err
		}
	}
	// The catalog comes last, so that no bucket refers to a newer revision.
	if err := groups.catalog.catchUp(ctx); err != nil {
		return err
	}
	catalog := n.catalog.Capture().ForBackup()
	if n.catalog.View().Restored != restored { // some shards may be from before the restore
		return errRestoring
	}
	if err := a.Add(catalogID, catalog); err != nil {
		return err
	}
	return a.Close()
}

// backup summarizes the contents of a backup.
type backup struct {
	written int64 // time of day in nanoseconds since 1970
	catalog *catalogfsm.Machine
	keys    map[string]int // number of buckets by policy
	shards  int
}

// readBackup checks a whole backup, and passes every shard's state to the callback.
func readBackup(r io.Reader, each func(*fsm.Machine) error) (saved backup, err error) {
	saved.keys = map[string]int{}
	saved.written, err = snapshot.ReadArchive(r, func(group uint32, file io.Reader) error {
		if group == catalogID {
			saved.catalog = catalogfsm.New()
			return saved.catalog.LoadSnapshot(file)
		}
		saved.shards++
		b := fsm.New(group)
		if err := b.LoadSnapshot(file); err != nil {
			return err
		}
		for policy, n := range b.CountKeys() {
			saved.keys[policy] += n
		}
		return each(b)
	})
	if err == nil && saved.catalog == nil {
		err = errors.New("the snapshot has no catalog")
	}
	return saved, err
}

// describe returns the summary that operators see.
func (b *backup) describe() api.Snapshot {
	view := b.catalog.View()
	s := api.Snapshot{
		ClusterID: view.ClusterID, SavedAt: time.Unix(0, b.written).UTC().Truncate(time.Second),
		Shards: b.shards, Policies: []api.SnapshotPolicy{},
	}
	for _, p := range view.List() {
		s.Policies = append(s.Policies, api.SnapshotPolicy{Name: p.Name, Buckets: b.keys[p.Name]})
	}
	for name, n := range b.keys {
		if view.Policies[name] == nil {
			s.OtherBuckets += n
		}
	}
	return s
}

// InspectSnapshot checks a whole backup written by [Node.SaveSnapshot], and describes it.
func InspectSnapshot(r io.Reader) (api.Snapshot, error) {
	saved, err := readBackup(r, func(*fsm.Machine) error { return nil })
	if err != nil {
		return api.Snapshot{}, err
	}
	return saved.describe(), nil
}

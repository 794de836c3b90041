package raftnode

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/poll"
	"github.com/rlstore/rlstore/raftnode/replica"
	"github.com/rlstore/rlstore/snapshot"
)

// catchUpTimeout is how long SaveSnapshot waits for this node's replica of a shard.
const catchUpTimeout = 10 * time.Second

var errRestoring = api.NewProblem(api.NoLeader, "a restore interrupted the save; save again")

// SaveSnapshot writes an archive of the whole cluster to w. The archive contains every change that was
// confirmed before the call. It is made from this node's own replicas, so it adds no load to the leaders.
// Errors either come from w or are *api.Problem.
func (n *Node) SaveSnapshot(ctx context.Context, w io.Writer) error {
	groups := n.groupList()
	if err := groups.checkFormed(); err != nil {
		return err
	}
	// Catch up with all groups before the first byte, so that the caller can still use another node.
	if err := groups.catalog().catchUp(ctx); err != nil {
		return err
	}
	restored := n.catalog.View().Restored
	for _, s := range groups.shards() {
		if err := s.catchUp(ctx); err != nil {
			return err
		}
		if restored != 0 && s.buckets.Stats().Restoring == restored {
			return errRestoring
		}
	}
	a := snapshot.NewArchiveWriter(w, n.cfg.WallClock())
	for _, s := range groups.shards() {
		c := s.buckets.Capture().ForArchive()
		err := a.Add(s.ID, c)
		c.Release()
		if err != nil {
			return err
		}
	}
	// The catalog comes last, so that no bucket refers to a newer revision.
	if err := groups.catalog().catchUp(ctx); err != nil {
		return err
	}
	catalog := n.catalog.Capture().ForArchive()
	if n.catalog.View().Restored != restored { // some shards may be from before the restore
		return errRestoring
	}
	if err := a.Add(catalogID, catalog); err != nil {
		return err
	}
	return a.Close()
}

// archive summarizes the contents of an archive.
type archive struct {
	written int64 // time of day in nanoseconds since 1970
	catalog *catalogfsm.Machine
	keys    map[string]int // number of buckets by policy
	shards  int
}

// readArchive checks a whole archive, and calls each with the state of every shard.
func readArchive(r io.Reader, each func(*fsm.Buckets) error) (a archive, err error) {
	a.keys = map[string]int{}
	a.written, err = snapshot.ReadArchive(r, func(group uint32, file io.Reader) error {
		if group == catalogID {
			a.catalog = catalogfsm.New()
			return a.catalog.Restore(file)
		}
		a.shards++
		b := fsm.NewBuckets(group)
		if err := b.Restore(file); err != nil {
			return err
		}
		for policy, n := range b.CountKeys() {
			a.keys[policy] += n
		}
		return each(b)
	})
	if err == nil && a.catalog == nil {
		err = errors.New("the snapshot has no catalog")
	}
	return a, err
}

// describe returns the summary that operators see.
func (a *archive) describe() api.Snapshot {
	view := a.catalog.View()
	s := api.Snapshot{ClusterID: view.ClusterID, SavedAt: time.Unix(0, a.written).UTC().Truncate(time.Second), Shards: a.shards, Policies: []api.SnapshotPolicy{}}
	for _, p := range view.List() {
		s.Policies = append(s.Policies, api.SnapshotPolicy{Name: p.Name, Buckets: a.keys[p.Name]})
	}
	for name, n := range a.keys {
		if view.Policies[name] == nil {
			s.OtherBuckets += n
		}
	}
	return s
}

// InspectSnapshot checks a whole archive written by [Node.SaveSnapshot], and describes it.
func InspectSnapshot(r io.Reader) (api.Snapshot, error) {
	a, err := readArchive(r, func(*fsm.Buckets) error { return nil })
	if err != nil {
		return api.Snapshot{}, err
	}
	return a.describe(), nil
}

// catchUp waits until this node's replica has applied every command that was confirmed before the call.
func (g *group) catchUp(ctx context.Context) error {
	index, err := onLeader(ctx, g, false, methodLastCommand, struct{}{}, g.lastCommand)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	applied := func() bool { _, last := g.Machine.Last(); return last >= index }
	if poll.Until(ctx, 5*time.Millisecond, applied) != nil {
		return api.NewProblem(api.NoLeader, "this node has not caught up with %s yet; use another node", g)
	}
	return nil
}

// lastCommand runs on the leader, and returns the index of the last command that it has applied.
func (g *group) lastCommand(ctx context.Context, _ struct{}) (index uint64, err error) {
	if !g.leading.Load() {
		return 0, replica.NotLeader(g.ID)
	}
	_, index = g.Machine.Last()
	if replica.Await(ctx, g.Raft.VerifyLeader()) != nil { // another leader may have confirmed more
		return 0, replica.NotLeader(g.ID)
	}
	return index, nil
}

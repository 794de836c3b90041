package raftnode

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/poll"
	"github.com/rlstore/rlstore/raftnode/peers"
	"github.com/rlstore/rlstore/raftnode/replica"
)

// How a backup is restored. The node that receives it coordinates:
//
//  1. It stores the backup in a temporary file, and checks all of it.
//  2. It begins a restore in the catalog, which gives it an id.
//  3. It divides the buckets among the shards, and loads them into the logs, in parts. They have no
//     effect yet. Then it does the same with the policies in the catalog's log.
//  4. A single catalog entry switches to the new data. Before this entry, nothing has changed, and
//     after it, the restore can't fail any more.
//  5. The leader of each shard learns the id from the catalog, and replaces the buckets of its shard.
//
// If the coordinator dies before step 4, the parts stay until the next restore, or for an hour.

const (
	// catalogPartBytes is how many bytes of the catalog's snapshot are in one entry.
	catalogPartBytes = 256 << 10
	// restoreTimeout is how long a restore keeps trying to reach the leader of a group, and how long it
	// waits until all shards have replaced their buckets.
	restoreTimeout = time.Minute
)

// RestoreSnapshot replaces all policies and buckets with those in a backup, or changes nothing. by is the
// requester, or nil. Without finish.Replace, it fails if the cluster has policies or buckets. Its errors
// are *api.Problem.
func (n *Node) RestoreSnapshot(ctx context.Context, r io.Reader, by *catalogfsm.Caller,
	finish catalogfsm.FinishRestore) (s api.Snapshot, err error) {
	groups := n.groups()
	if err := groups.checkFormed(); err != nil {
		return s, err
	}
	file, err := n.spoolToFile(r)
	if err != nil {
		return s, err
	}
	defer file.Close()
	saved, err := readBackup(file, func(*fsm.Machine) error { return nil })
	if err != nil {
		return s, api.NewProblem(api.InvalidRequest, "this snapshot can't be restored, so nothing was changed: %v", err)
	}
	if format := saved.catalog.View().Format; format > n.activeFormat() {
		return s, api.NewProblem(api.Conflict, "the snapshot has format %d, but this cluster still uses %d, so nothing was changed; "+
			"upgrade all nodes and run 'rlstore cluster finalize-upgrade' first", format, n.activeFormat())
	}
	if !finish.Replace {
		if err := groups.checkEmpty(ctx); err != nil {
			return s, err
		}
	}
	begun, err := n.ChangeCatalog(ctx, catalogfsm.Command{By: by, BeginRestore: &catalogfsm.BeginRestore{}}, false)
	if err != nil {
		return s, err
	}
	id := begun.Revision
	if err := n.loadBackup(ctx, id, file, saved.catalog, by); err != nil {
		return s, notRestored(err)
	}
	finish.ID = id
	if err := n.retryChange(ctx, catalogfsm.Command{By: by, FinishRestore: &finish}); err != nil {
		return s, err
	}
	n.logger.Info("a snapshot is replacing all policies and buckets", "saved", time.Unix(0, saved.written).UTC())
	ctx, cancel := context.WithTimeout(ctx, restoreTimeout)
	defer cancel()
	err = poll.Until(ctx, 10*time.Millisecond, func() bool {
		return !slices.ContainsFunc(groups.shards, func(s *shard) bool { return s.buckets.Stats().Restored < id })
	})
	if err != nil {
		return s, api.NewProblem(api.OutcomeUnknown,
			"the policies are restored, but not all shards have replaced their buckets yet; they will do so as soon as they have a leader")
	}
	return saved.describe(), nil
}

// spoolToFile returns a temporary file with the contents of r. The file has no name, so it vanishes with the process.
func (n *Node) spoolToFile(r io.Reader) (*os.File, error) {
	file, err := os.CreateTemp(n.cfg.DataDir, "restore-*")
	if err == nil {
		err = os.Remove(file.Name())
	}
	for err == nil && !n.DiskLow() {
		_, err = io.CopyN(file, r, 1<<20)
	}
	if err == io.EOF {
		_, err = file.Seek(0, io.SeekStart)
		if err == nil {
			return file, nil
		}
	}
	file.Close()
	if err == nil {
		return nil, api.NewProblem(api.DiskFull, "this node does not have enough disk space for the snapshot, so nothing was changed")
	}
	if !errors.As(err, new(*os.PathError)) { // the error is from r, not from the file
		return nil, api.NewProblem(api.InvalidRequest, "the snapshot upload failed, so nothing was changed: %v", err)
	}
	return nil, api.NewProblem(api.Overloaded, "this node could not store the snapshot, so nothing was changed: %v", err)
}

// checkEmpty returns an error if the cluster has policies or buckets.
func (gs *groups) checkEmpty(ctx context.Context) error {
	for _, g := range gs.all {
		if err := g.catchUp(ctx); err != nil {
			return err
		}
		s := gs.shard(g.ID)
		hasBuckets := s != nil && s.buckets.Stats().Buckets > 0
		if hasBuckets || len(g.state.catalog.View().Policies) > 0 {
			return catalogfsm.ErrInUse
		}
	}
	return nil
}

// loadBackup writes the backup in file to the logs of all groups.
func (n *Node) loadBackup(ctx context.Context, id uint64, file *os.File, catalog *catalogfsm.Machine, by *catalogfsm.Caller) error {
	groups := n.groups()
	table, err := n.catalog.View().SlotMap.Table()
	if err != nil {
		return err
	}
	next := make([]int, len(groups.all)) // number of the next part, by shard
	send := func(shard uint32, data []byte) error {
		g, p := groups.all[shard], restorePart{id, next[shard], data}
		next[shard]++
		return retryStep(ctx, func() error {
			_, err := onLeader(ctx, g, peers.MethodLoad, p, g.loadPart)
			return err
		})
	}
	for _, s := range groups.shards { // part 0 is empty, and starts the restore
		if err := send(s.ID, nil); err != nil {
			return err
		}
	}
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return err
	}
	if _, err := readBackup(file, func(b *fsm.Machine) error { return b.Split(table, send) }); err != nil {
		return err
	}
	var policies bytes.Buffer
	if _, err := catalog.Capture().WriteTo(&policies); err != nil {
		return err
	}
	for number := 0; policies.Len() > 0; number++ {
		cmd := &catalogfsm.LoadRestore{ID: id, Number: number, Data: policies.Next(catalogPartBytes)}
		if err := n.retryChange(ctx, catalogfsm.Command{By: by, LoadRestore: cmd}); err != nil {
			return err
		}
	}
	return nil
}

// retryChange changes the catalog, with the retries of retryStep.
func (n *Node) retryChange(ctx context.Context, cmd catalogfsm.Command) error {
	return retryStep(ctx, func() error {
		_, err := n.ChangeCatalog(ctx, cmd, false)
		return err
	})
}

// retryStep retries a step that is safe to repeat even if its outcome is unknown. It gives up after
// restoreTimeout. A failure has an unknown outcome if any attempt did.
func retryStep(ctx context.Context, step func() error) (err error) {
	retryCtx, cancel := context.WithTimeout(ctx, restoreTimeout)
	defer cancel()
	var unknown error
	_ = poll.Until(retryCtx, 100*time.Millisecond, func() bool {
		if err = step(); err == nil {
			return true
		}
		p := api.AsProblem(err)
		if p.Outcome == api.Unknown {
			unknown = err
			return false
		}
		return !p.Retryable
	})
	if err != nil && unknown != nil {
		return unknown
	}
	return err
}

// notRestored is the error for a restore that failed before it changed anything.
func notRestored(err error) error {
	p := *api.AsProblem(err)
	if p.Outcome == api.Unknown {
		return api.NewProblem(api.NoLeader, "the restore failed, so nothing was changed: %s", p.Detail)
	}
	return &p
}

// restorePart is one log entry's worth of restored buckets. See [fsm.EncodePart].
type restorePart struct {
	ID     uint64 `json:"id"`
	Number int    `json:"number"`
	Data   []byte `json:"data"`
}

// loadPart runs on the leader of a shard, and appends a part to its log.
func (g *group) loadPart(ctx context.Context, p restorePart) (none struct{}, err error) {
	s := g.state.groups().shard(g.ID)
	if s == nil || !g.serving.Load() {
		return none, replica.NotLeader(g.ID)
	}
	view := g.state.catalog.View()
	catalogIsBehind := view.Revision < p.ID
	finishingLastRestore := view.Restored != 0 && s.buckets.Stats().Restoring == view.Restored
	if catalogIsBehind || finishingLastRestore {
		return none, api.NewProblem(api.NoLeader, "%s is not ready for a restore yet", g)
	}
	if g.DiskFull() {
		return none, api.NewProblem(api.DiskFull, "node %s does not have enough disk space for the snapshot", g.NodeID)
	}
	entry := fsm.EncodePart(s.Time.Now(), p.ID, p.Number, p.Data)
	if err := g.awaitCommit(ctx, s.Propose(entry)); err != nil {
		return none, err
	}
	if stats := s.buckets.Stats(); stats.Restoring != p.ID || stats.RestoreParts < p.Number {
		return none, catalogfsm.ErrRestoreEnded
	}
	return none, nil
}

// finishRestore proposes an entry that activates or discards the loaded parts, once the catalog has finished
// or abandoned the restore.
func (s *shard) finishRestore() {
	view, id := s.state.catalog.View(), s.buckets.Stats().Restoring
	catalogIsBehind := id > view.Revision
	if id == 0 || catalogIsBehind || id == view.Restoring() {
		return
	}
	s.Propose(fsm.EncodeRestore(s.Time.Now(), id, id == view.Restored))
}

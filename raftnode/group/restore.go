package group

import (
	"context"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/raftnode/replica"
	"github.com/rlstore/rlstore/raftnode/rpc"
)

// proposeRestoreEnd proposes an entry that activates or discards the chunks, once the catalog has finished
// or abandoned the restore.
func (s *Shard) proposeRestoreEnd() {
	view, id := s.catalogView(), s.Machine.Stats().PendingRestoreID
	catalogIsBehind := id > view.Revision
	if id == 0 || catalogIsBehind || id == view.PendingRestoreID() {
		return
	}
	s.Replica.Propose(fsm.EncodeRestoreEnd(s.clusterTime.Now(), id, id == view.LastRestoreID))
}

// restoreChunk is one log entry's worth of restored buckets. See [fsm.EncodeRestoreChunk].
type restoreChunk struct {
	ID     uint64 `json:"id"`
	Number int    `json:"number"`
	Data   []byte `json:"data"`
}

// AddRestoreChunk appends a chunk of a backup to the log. It has no effect until the catalog has finished the restore.
func (gs *Groups) AddRestoreChunk(ctx context.Context, shard uint32, restoreID uint64, number int, data []byte) error {
	chunk := restoreChunk{restoreID, number, data}
	_, err := onLeaderOf(ctx, gs, shard, rpc.MethodAddRestoreChunk, chunk, gs.findShard, (*Shard).addChunkAsLeader)
	return err
}

func (s *Shard) addChunkAsLeader(ctx context.Context, chunk restoreChunk) (none struct{}, err error) {
	if !s.Serving() {
		return none, replica.NotLeader(s.ID)
	}
	view := s.catalogView()
	catalogIsBehind := view.Revision < chunk.ID
	finishingLastRestore := view.LastRestoreID != 0 && s.Machine.Stats().PendingRestoreID == view.LastRestoreID
	if catalogIsBehind || finishingLastRestore {
		return none, api.NewProblem(api.NoLeader, "%s is not ready for a restore yet", s)
	}
	if s.cfg.DiskFull() {
		return none, api.NewProblem(api.DiskFull,
			"node %s does not have enough disk space for the snapshot", s.self.NodeID())
	}
	entry := fsm.EncodeRestoreChunk(s.clusterTime.Now(), chunk.ID, chunk.Number, chunk.Data)
	if _, _, err := s.Replica.Apply(ctx, entry); err != nil {
		return none, err
	}
	if stats := s.Machine.Stats(); stats.PendingRestoreID != chunk.ID || stats.RestoreChunks < chunk.Number {
		return none, catalogfsm.ErrRestoreAbandoned
	}
	return none, nil
}

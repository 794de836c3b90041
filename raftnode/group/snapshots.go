package group

import (
	"context"
	"slices"
	"time"

	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/replica"
)

// TakeDueSnapshots calls [replica.Replica.SnapshotIfDue] for one group at a time, to limit the load on memory and disk.
// A quiet second makes early snapshots due everywhere, so only one voter at a time takes them, and each call begins
// at most one for that.
func (gs *Groups) TakeDueSnapshots(ctx context.Context, every, trailing uint64) {
	tookOne := false
	for _, g := range gs.All() {
		early := replica.CheapEarly
		if gs.isSplitting(g.catalogView()) {
			early = replica.NoEarly
		} else if !tookOne && maySnapshot(g.self, g.Replica.Voters(), time.Now()) {
			early = replica.AnyEarly
		}
		tookOne = g.Replica.SnapshotIfDue(ctx, every, trailing, early) || tookOne
	}
}

// snapshotWindowSeconds is long enough for one call of TakeDueSnapshots, even if that is late.
const snapshotWindowSeconds = 2

// maySnapshot is true for one voter at a time, if their clocks agree. No take waits for the other replicas.
func maySnapshot(id member.ID, voters []member.ID, now time.Time) bool {
	rank := slices.Index(voters, id)
	return rank < 0 || now.Unix()/snapshotWindowSeconds%int64(len(voters)) == int64(rank)
}

package group

import (
	"context"
	"fmt"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/internal/util/safetext"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/replica"
	"github.com/rlstore/rlstore/raftnode/rpc"
)

// How a replica with damaged files is repaired. docs/decisions/0016-no-vote-after-data-loss.md explains why this is safe.
//
// The replica has lost votes that it cast or entries that it confirmed. The other replicas rely on both, so
// it must not take part in elections or commits until it has the entries again:
//
//  1. The node records in node.json that the group is lost, and moves its files aside.
//  2. It opens the group empty. The replica answers no requests and never stands for election.
//     To the others it looks as if it were down.
//  3. The node asks the group's leader to take its vote away. The leader answers when a majority
//     of the other voters has that on disk. The answer contains the current term and an index of the
//     log, which the node saves in node.json.
//  4. The replica now accepts entries and snapshots from leaders of that term or later ones. It
//     still doesn't vote: a candidate with an outdated list of members might win with its vote.
//  5. When the replica has applied all entries up to that index, it has everything that it ever
//     confirmed. Now it is like the replica of a new node: it gets its vote when it has caught
//     up ([Groups.PromoteNonvoters]).
//
// A node that gets a shard back after dropping it has also lost its votes, and takes steps 2 to 5.
//
// After a crash, the node resumes from the step recorded in node.json. If too few healthy replicas remain
// to form a majority, there is no leader, and the replica waits.

// setAside records that a group is lost, and moves its damaged files aside. It fails if no other node has the data.
func (gs *Groups) setAside(group uint32, cause error) error {
	if len(gs.cfg.Peers.Others()) == 0 {
		return fmt.Errorf("%w. This is the only node in its cluster, so no other node has the data: "+
			"restore a backup of data directory %s, "+
			"or salvage what can be read with 'rlstore recover --data-dir %s'",
			cause, gs.cfg.DataDir, safetext.ShellWord(gs.cfg.DataDir))
	}
	if err := gs.cfg.NodeFile.SetRepairState(group, &disk.RepairState{Group: group}); err != nil {
		return err
	}
	if err := gs.cfg.Disk.SetAside(group); err != nil {
		return fmt.Errorf("%w, and its files could not be moved aside: %w", cause, err)
	}
	gs.cfg.Logger.Error("damaged files were moved to damaged/ in the data directory; "+
		"this node can't vote until the leader has sent the data again",
		"shard", describe.ShardID(group), "error", cause)
	return nil
}

// repairState returns the progress of the repair, or nil if the replica has all its data.
func (g *Group) repairState() *disk.RepairState { return g.cfg.NodeFile.RepairState(g.ID) }

// repairProgress puts repairState into words. It returns "" if the replica has all its data.
func (g *Group) repairProgress() string {
	switch state := g.repairState(); {
	case state == nil || state.Returning:
		return ""
	case !state.AwaitsDemotion():
		return "its files on this node were damaged; the leader is sending the data again"
	case g.findLeader() == "":
		return "its files on this node were damaged, and there is no leader to send the data again"
	}
	return "its files on this node were damaged; asking the leader to send the data again"
}

// warnAboutRepairAfter is long enough for several elections.
const warnAboutRepairAfter = 10 * time.Second

// Repair repairs the replica if its files were damaged. It returns when this node has its vote again, or when
// ctx ends.
func (g *Group) Repair(ctx context.Context) {
	if !g.repairing.Load() && g.repairState() == nil {
		return
	}
	start, warned := time.Now(), false
	_ = poll.Until(ctx, placeEvery, func() bool {
		switch state := g.repairState(); {
		case state == nil && !g.wasDamaged:
			return true
		case state == nil && (g.Replica.IsVoter(g.self) || !g.isWanted()):
			g.repairing.Store(false)
			g.logger.Info("the shard is repaired and this node can vote again",
				"took", time.Since(start).Round(time.Millisecond))
			return true
		case state == nil: // wait for the leader to promote this node
		case state.AwaitsDemotion():
			err := g.requestDemotion(ctx)
			switch {
			case err == nil:
				g.logger.Info("the leader has accepted this node as a non-voter and is sending the data again")
			case !warned && time.Since(start) > warnAboutRepairAfter && ctx.Err() == nil:
				warned = true
				g.logger.Warn("no leader is responding, so this node can't repair the shard. "+
					"If this continues, too many replicas are damaged or down: "+
					"start the undamaged ones, or see 'rlstore recover --help'",
					"error", err)
			default:
				g.logger.Debug("the leader has not accepted this node yet", "error", err)
			}
		case g.Replica.Dispatched() >= state.Index:
			if err := g.cfg.NodeFile.SetRepairState(g.ID, nil); err != nil {
				g.logger.Warn("could not record that the shard is repaired; trying again", "error", err)
			} else {
				g.Replica.AllowElections()
			}
		}
		return false
	})
}

// requestDemotion asks the leader to take this node's vote away, after which the replica accepts entries.
func (g *Group) requestDemotion(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, rpc.Timeout)
	defer cancel()
	state, err := onLeader(ctx, g, rpc.MethodDemote, g.self, g.demoteAsLeader)
	if err != nil {
		return err
	}
	state.Returning = !g.wasDamaged
	return g.cfg.NodeFile.SetRepairState(g.ID, &state)
}

// demoteAsLeader takes the vote away from a node that has lost its replica of g. It returns the current term,
// and an index that covers everything that the node ever confirmed.
func (g *Group) demoteAsLeader(ctx context.Context, id member.ID) (state disk.RepairState, err error) {
	unlock, err := g.lockMembers(ctx)
	if err != nil {
		return state, err
	}
	defer unlock()
	switch {
	case g.cfg.RemovalBegun(id):
		return state, RemovedProblem(id)
	case id == g.self:
		return state, api.NewProblem(api.InvalidRequest,
			"node %s is the leader of %s, so it has not lost its data", id.NodeID(), g)
	}
	term := g.Replica.Term()
	if g.Replica.IsVoter(id) {
		g.logger.Warn("a node has lost its replica; it must not vote until it is repaired", "peer", id)
		if err := g.Replica.Demote(ctx, id); err != nil {
			return state, err
		}
	}
	// After the barrier, a majority has the new configuration on disk.
	if err := g.Replica.Barrier(ctx); err != nil {
		return state, err
	}
	index := g.Replica.Committed()
	// If the term has changed, another leader may have changed the members meanwhile.
	if g.Replica.IsVoter(id) || g.Replica.Term() != term || !g.Serving() {
		return state, replica.NotLeader(g.ID)
	}
	return disk.RepairState{Group: g.ID, Term: term, Index: index}, nil
}

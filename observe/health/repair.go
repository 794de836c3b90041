package health

import (
	"fmt"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/cluster/diskspace"
	"github.com/rlstore/rlstore/internal/policy/describe"
)

// SilentNode is a member that no other node hears from.
type SilentNode struct {
	ID              string
	Silence         time.Duration
	RepairAfter     time.Duration // the setting auto-repair; 0 if it is off
	HasCertificates bool          // so a node that waits under its id is no stranger
	IsAway          bool          // its replicas were already told to move
}

// PlanRepair is the one rule for auto-repair. ok is false if there is nothing to say yet: the node may just be restarting.
func PlanRepair(c *api.Cluster, n SilentNode) (plan api.Repair, ok bool) {
	waiting := 0
	for _, m := range c.Waiting {
		if m.ID == n.ID {
			waiting++
		}
	}
	left := max(0, n.RepairAfter-n.Silence)
	plan = api.Repair{Node: n.ID, Action: api.RepairNone}
	holdsShards := slices.ContainsFunc(ShardsHeldBy(c, n.ID), func(id uint32) bool { return id != 0 }) // the catalog may have no other voter to choose
	switch unfit := unfitOthers(c, n.ID); {
	case n.IsAway && waiting == 0 && !holdsShards:
		plan.Action = api.RepairMoved
	case n.RepairAfter == 0:
		plan.Reason = "it is off"
		return plan, waiting > 0
	case unfit != nil:
		plan.Reason = describe.And(unfit) + " must first be up, have all the data and vote"
	case LostMajority(c):
		plan.Reason = "the other nodes don't form a majority"
	case waiting == 1 && n.HasCertificates:
		plan.Action = api.RepairReplace
	case n.IsAway && waiting == 0 && hasRoomWithout(c, n.ID):
		plan.Action = api.RepairMoved
	case !n.IsAway && hasRoomWithout(c, n.ID):
		plan.Action = api.RepairMove
	case waiting > 1:
		plan.Reason = "several nodes with that id are waiting"
	case waiting == 1:
		plan.Reason = "without certificates, it can't verify the new node's identity"
	case c.ReplicationFactor != "" && holdsShards:
		plan.Reason = "no other node has room for its replicas, and no empty node with its id is waiting"
	default:
		plan.Reason = "no empty node with its id is waiting"
	}
	if plan.Action == api.RepairReplace || plan.Action == api.RepairMove {
		plan.InMS = (left + time.Millisecond - 1).Milliseconds()
	}
	return plan, plan.Action != api.RepairNone || waiting > 0 || left == 0
}

// unfitOthers lists the members besides one that are down, lack a vote, are behind or are under repair.
func unfitOthers(c *api.Cluster, id string) (unfit []string) {
	for _, n := range c.Nodes {
		isWhole := !AwaitsVote(c, n.ID) && !Repairing(c, n.ID) && !MayHaveLostEntries(c, n.ID) && !Behind(c, n.ID)
		if n.ID != id && !(n.Reachable && isWhole) {
			unfit = append(unfit, n.ID)
		}
	}
	return unfit
}

// hasRoomWithout reports whether another node could take one of a node's replicas.
func hasRoomWithout(c *api.Cluster, id string) bool {
	return c.ReplicationFactor != "" && slices.ContainsFunc(c.Shards, func(s api.ShardStatus) bool {
		isHeir := func(n api.ClusterNode) bool {
			isOutside := !isVoter(&s, n.ID) || slices.Contains(s.MovingFrom, id)
			return n.Reachable && isOutside && !n.Leaving && diskspace.CanStore(n.Host)
		}
		return isVoter(&s, id) && slices.ContainsFunc(c.Nodes, isHeir)
	})
}

// repairProblems says what auto-repair is going to do, or why it won't.
func repairProblems(c *api.Cluster) (list []string) {
	for _, r := range c.Repairs {
		when := "now"
		if r.InMS > 0 {
			when = "in " + describe.DurationMS((r.InMS+999)/1000*1000)
		}
		switch {
		case r.Action != api.RepairNone && r.Reason != "":
			list = append(list, fmt.Sprintf("Auto-repair keeps trying to repair %s, but fails: %s.", r.Node, r.Reason))
		case r.Action == api.RepairReplace:
			list = append(list, fmt.Sprintf("Auto-repair will replace %s with the empty node %s, so you can also just wait.", r.Node, when))
		case r.Action == api.RepairJoining:
			list = append(list, fmt.Sprintf("Auto-repair is replacing %s, and is waiting for the empty node to join. "+
				"If that node has stopped, start it again.", r.Node))
		case r.Action == api.RepairMove:
			list = append(list, fmt.Sprintf("Auto-repair will move the replicas of %s to other nodes %s, unless it is back by then.", r.Node, when))
		case r.Action == api.RepairMoved:
			list = append(list, fmt.Sprintf("Auto-repair has given the replicas of %s to other nodes. It gets its share back if it returns. "+
				"If it won't, run 'rlstore cluster remove %[1]s', because no other node is repaired while it is down.", r.Node))
		default:
			list = append(list, fmt.Sprintf("Auto-repair won't repair %s: %s.", r.Node, r.Reason))
		}
	}
	return list
}

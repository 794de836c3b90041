// Package group runs the Raft groups of one node: the [Catalog], which is group 0, and each [Shard].
//
// A [Group] wraps a replica and does the work that involves other nodes: finding the leader, transferring leadership,
// changing membership and repairing the replica. It never modifies another group, and only reads the catalog and the
// number of groups that each node leads. [Groups] holds all of a node's groups and does the work that spans them, such
// as spreading leaders across the nodes.
//
// Takes reach a shard through [Groups.Submit] (takes.go), or through [Groups.Forward] if another node leads it. Package reads
// has the reads that don't go through the log.
//
// A node doesn't necessarily have a replica of every shard. The catalog's leader assigns shards to nodes (plan.go),
// nodes open and drop their replicas accordingly (replicas.go), and each shard's leader updates its membership
// (moves.go). split.go and children.go split a shard in two.
//
// You can request a change on any node. For example, [Group.AddMember] finds the leader and runs addMemberAsLeader
// there (leader.go). Errors are *api.Problem.
package group

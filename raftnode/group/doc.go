// Package group runs the Raft groups of one node: the [Catalog], which is group 0, and each [Shard].
//
// A [Group] wraps a replica and does the work that involves other nodes: it finds and moves its leader, changes its
// members, and repairs itself. It never changes another group; it only reads the catalog and the number of groups that
// each node leads. [Groups] holds them all, and does the work that compares them, such as spreading the leaders over
// the nodes.
//
// Takes reach a shard through [Groups.Submit] (takes.go), or through [Groups.Forward] if another node leads it. Package reads
// has the reads that don't go through the log.
//
// A node may lack a shard. The catalog's leader decides where each belongs (plan.go), nodes open and drop their replicas
// (replicas.go), and each leader changes its members (moves.go). split.go and children.go turn a shard into two.
//
// You can request a change on any node. For example, [Group.AddMember] finds the leader and runs addMemberAsLeader
// there (leader.go). Errors are *api.Problem.
package group

// Package raftnode runs one node of a cluster. Call [Open] and [Node.Start], and poll [Node.ReadinessChecks]. Stop it
// with [Node.TransferLeadership] and [Node.Close].
//
// The subpackages do most of the work. From the top down:
//
//   - backup saves and restores the whole cluster, and recovery creates a new one from a stopped node's files.
//   - reads reads shards from any of their assigned nodes, for backups, listings and stale peeks.
//   - group runs the catalog and the shards: their leaders, members and repairs. It also routes takes.
//   - placement decides which nodes hold each shard.
//   - coalescer combines the waiting takes of a shard into log entries.
//   - replica runs one Raft group with the Raft library.
//   - bootstrap finds or starts the cluster of a new node.
//   - peers tracks the other nodes, mesh connects to them, and rpc lists the calls between them.
//   - disk holds the node's files, and clustertime its clock.
//   - member defines the IDs and addresses of nodes.
//
// This package connects them (node.go), and handles what concerns the node as a whole:
//
//   - join.go, approve.go, remove.go, vacate.go: how a node joins and leaves all groups.
//   - leadership_transfer.go, failover.go, disk_space.go: transferring leadership, and replacing a dead leader.
//   - catalog.go, auth.go, upgrade.go: its copy of the catalog, whether tokens are required, and upgrades.
//   - status.go, metrics.go, query.go: what operators see.
//
// The package guarantees the following:
//
//  1. [coalescer.Proposal.Done] is called once for each claimed proposal, with a reply, an error that
//     means "not applied", or an error that means "outcome unknown".
//  2. A new leader serves only after it has applied all entries of earlier leaders.
//  3. Cluster time never runs faster than real time and never goes back (package clustertime).
//  4. If a write to a log or to the votes fails or hangs, the process exits. If a snapshot or node.json can't be
//     written, the old file remains valid.
//  5. A node that has lost its disk never votes again under its old member ID (package bootstrap).
package raftnode

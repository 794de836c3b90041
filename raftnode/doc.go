// Package raftnode runs the Raft groups of one node: the catalog, which is group 0, and the
// shards, which are groups 1 to N. Call [Open], wait for [Node.Formed], and stop with
// [Node.HandOver] and [Node.Close].
//
// Package replica runs a single group, and package bootstrap finds the cluster of a new node. This
// package handles everything that involves several groups or nodes. The files by topic:
//
//   - node.go, open.go, config.go: starting and stopping a node.
//   - group.go, groups.go, shard.go, catalog.go, catalogexpiry.go: what a group adds to its replica.
//   - takes.go: takes, which go to the leader of their shard.
//   - callleader.go, balance.go, transfer.go, drain.go, failover.go: which node leads a group.
//   - members.go, join.go, approve.go, remove.go, repair.go: which nodes belong to a group and may vote.
//   - timeofday.go: the time of day of a shard, for calendar windows.
//   - backup.go, restore.go: backups of the whole cluster.
//   - format.go, space.go, auth.go: upgrades, full disks, and whether requests need a token.
//   - calls.go: how this node answers the others.
//   - status.go, health.go, metrics.go: what operators see.
//
// The package promises:
//
//  1. [replica.Proposal.Done] is called once for each claimed proposal, with a reply, an error that
//     means "not applied", or an error that means "outcome unknown".
//  2. A new leader serves only after it has applied all entries of earlier leaders.
//  3. Cluster time never runs faster than real time and never goes back (package clustertime).
//  4. If a write to disk fails or hangs, the process ends.
//  5. A node that has lost its disk never votes again under its old id (package bootstrap).
package raftnode

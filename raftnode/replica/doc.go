// Package replica runs one Raft group on this node, with the Raft library. It doesn't know the node's
// other groups, nor how the other nodes are: package raftnode decides who is a member and who leads.
//
// Call [Open], then [Replica.Start] with what the group is for, and [Replica.Close] at the end.
//
//   - replica.go: what the replica needs from its node, and its state.
//   - elections.go, snapshots.go: when it stands for election, and when it takes a snapshot.
//   - open.go: its files, and the settings of the Raft library.
//   - leadership.go: begins to serve as a leader, and hands the leadership over.
//   - coalescer.go, queue.go, outcome.go: takes, on their way into the log and back.
//   - spare.go: sends entries less often to followers that the majority doesn't need.
//   - machine.go: applies entries to the state machine.
//   - transport.go, await.go: workarounds for the Raft library (docs/raft.md).
package replica

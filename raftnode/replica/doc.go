// Package replica runs one Raft group on this node, with the Raft library. It knows nothing about other
// groups or the health of other nodes: package group decides who is a member and who leads.
//
// Call [Open], then [Replica.Start] with the group's [Service], and [Replica.Close] at the end.
//
//   - replica.go: what the replica needs from its node, and its state.
//   - elections.go, snapshots.go: when it stands for election, and when it takes a snapshot.
//   - open.go: its files, and the settings of the Raft library.
//   - leadership.go, transfer.go: taking up the leadership, and handing it over.
//   - coalescer.go, queue.go, outcome.go: takes, on their way into the log and back.
//   - spare.go: sends entries less often to followers that the majority doesn't need.
//   - throttle.go: limits the rate of snapshots for new nodes.
//   - machine.go, logger.go: connect the state machine and the log output to the library.
//   - transport.go, incoming.go, await.go: workarounds for the Raft library (docs/raft.md).
package replica

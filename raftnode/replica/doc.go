// Package replica runs one Raft group on this node, and is the only package that holds a [raft.Raft]. A replica has no
// information about other groups or the health of other nodes, so package group decides on membership and leadership.
//
// Call [Open], then [Replica.Start] with the group's [LeaderHooks], and [Replica.Close] at the end.
//
//   - replica.go, open.go: what the replica needs from its node, its files, and the library's settings.
//   - seed.go: the files of a group that begins with a state.
//   - resume.go: how the catalog gets its state back after a restart, without a leader.
//   - log.go, members.go, outcome.go: entries and members, and what an error says about a change.
//   - elections.go, leadership.go: starting elections, and assuming and transferring leadership.
//   - detector.go, failover.go, stuck_disk.go: replacing a leader that has failed, sooner than the library would.
//   - followers.go: what a leader knows about its followers.
//   - cover.go: when the followers' disks stand in for the leader's.
//   - diverged.go: detecting that a committed entry has been replaced.
//   - log_loss.go: elections with possible log loss, after a power failure with --fsync-interval.
//   - borrow.go: commands from another replica, while Raft delivers none.
//   - snapshots.go, space.go: when it takes a snapshot, and whether that fits on the disk.
//   - outgoing.go, pipeline.go: the calls with which a leader replicates its log.
//   - pacing.go: slows down traffic to followers that no commit waits for.
//   - fsm.go: connects the state machine to the library.
//   - transport.go, incoming.go, library_log.go: workarounds for the library (raftnode/README.md).
//   - metrics.go: what it records.
package replica

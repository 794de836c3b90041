// Package disk stores a node's persistent state: its identity and, for each Raft group, its term, vote, log entries and
// snapshots.
//
//	LOCK                       held by the process that uses the directory
//	node.json                  member ID, cluster ID, addresses of the members
//	groups/000/votes.db        term, vote and commit index of the catalog (raft-boltdb)
//	groups/000/wal/            log entries of the catalog (raft-wal)
//	groups/000/snapshots/      snapshots of the catalog
//	groups/001/ …              the same for each shard
//	groups/001/wal/anchor      an empty file that distinguishes this directory from a copy
//	groups/001/wal/unsynced    exists while the end of the shard's log may not be on disk
//	damaged/                   files that failed a check
//
// Every write is durable when the call returns, except for a leader's commands and for takes with --fsync-interval; see
// [LogStore]. All data is checksummed. Opening a damaged group returns [ErrDamaged], and package group then moves the
// group's files aside and fetches the data from its peers.
//
// Raft accesses the log through a [LogStore], which terminates the process if a write fails or hangs.
package disk

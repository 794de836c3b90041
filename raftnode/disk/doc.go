// Package disk keeps what a node must not lose: who it is, and for each Raft group its
// term and vote, its log entries, and its snapshots.
//
//	LOCK                       held by the process that uses the directory
//	node.json                  member id, cluster id, addresses of the members
//	groups/000/votes.db        term, vote and commit index of the catalog (raft-boltdb)
//	groups/000/wal/            log entries of the catalog (raft-wal)
//	groups/000/snapshots/      snapshots of the catalog
//	groups/001/ …              the same for each shard
//	groups/001/wal/anchor      an empty file that tells this directory from a copy
//	groups/001/wal/unsynced    exists while the end of the shard's log may not be on disk
//	damaged/                   files that failed a check
//
// Every write is on disk when the call returns, except a leader's commands, and takes with --fsync-interval; see
// [LogStore]. Everything has a checksum. Opening a damaged group returns [ErrDamaged]. Package group then moves the
// group's files aside and gets the data from the peers.
//
// Raft gets the log through a [LogStore], which ends the process if a write fails or hangs.
package disk

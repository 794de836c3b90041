// Package layout2 migrates a data directory with file layout 2, which commit 027e2c9 wrote before formats existed.
//
// It works in two steps:
//
//  1. [Migrate] runs on each node before the node reads its directory. It translates every log entry and the newest
//     snapshot of each group to format 1. Indexes, terms, votes and members stay the same, so to Raft the upgrade is
//     an ordinary restart.
//  2. [Align] runs on the first leader of each shard. The current state machine differs slightly from the old one: it
//     deletes full buckets at different times, and it sets the time of day immediately instead of gradually. Replicas
//     that start from different snapshots therefore reach different states, so the leader replaces all of them with its
//     own.
//
// The catalog needs no second step, because its commands still have the same effect.
//
// deploy/migrate-layout2 exports such a directory to a new cluster instead. It uses none of this package.
//
// The old files:
//
//	node.json, node.spare.json   like today's node.json, plus the name of the log store; the spare is a copy
//	logs.db                      the votes of all groups, and their entries unless the log store is "wal"
//	groups/000/wal/              the entries of a group, if the log store is "wal"
//	groups/000/snapshots/        like today's, but see translateSnapshot
package layout2

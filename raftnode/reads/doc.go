// Package reads reads shards without writing to their logs. It works on any node, whether or not that node holds the shard.
//
//   - A [Scan] reads whole shards, for a backup (save.go) or for a listing of usage or credits (usage.go, credits.go).
//   - [Reader.StalePeek] reads one bucket.
//   - [Reader.PolicyMemory] adds up the memory of each policy, and [Reader.Footprints] says how a split would divide it.
//
// A node creates one [Reader], passes [Reader.Handlers] to its port, and calls [Reader.Close] when it stops. [Groups] is
// all that the reader needs from the node's Raft groups.
//
// The package promises:
//
//  1. A read changes nothing, so the caller may always repeat it.
//  2. A read uses this node's replica if it can, and otherwise tries each other holder that responds (holders.go). It only
//     reads from other nodes in a cluster that has grown. Until then, every node has every shard, and older nodes may not
//     know the calls.
//  3. A scan sees each key once, with all that was confirmed before it began, even if shards move or fork meanwhile. It is
//     not a picture of one moment: it may also see later changes. It needs a leader for each shard, but only at its start.
//  4. A scan fails if it can't read a shard that it needs. A listing of one key or tag needs only the shards of that key,
//     and a listing of usage says which others it has left out.
//  5. A listing fails if a restore finishes while it runs.
//  6. Stale peeks and the memory of policies need no leader, so they may be out of date.
//
// A reply from another node can have any size, because it comes in pages (downloads.go).
package reads

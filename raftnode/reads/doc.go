// Package reads reads shards without writing to their logs. It works on any node, whether or not that node holds the shard.
//
//   - A [Scan] reads whole shards, for a backup (save.go) or for a listing of usage or credits (usage.go, credits.go).
//   - [Reader.StalePeek] reads one bucket.
//   - [Reader.PolicyMemory] adds up the memory of each policy, and [Reader.Footprints] says how a split would divide it.
//
// A node creates one [Reader], passes [Reader.Handlers] to its port, and calls [Reader.Close] when it stops. [Groups] is
// all that the reader needs from the node's Raft groups.
//
// The package guarantees the following:
//
//  1. A read changes nothing, so the caller may always repeat it.
//  2. A read uses this node's replica if it can, and otherwise tries each other assigned node that responds
//     (assigned_nodes.go). It reads from other nodes only in a cluster that has grown. Until then, every node has every shard.
//  3. A scan sees each key once, including everything that was acknowledged before the scan began, even if shards move
//     or fork while it runs. It isn't a point-in-time view, so it may also see later changes. It needs a leader for
//     each shard, but only at the start.
//  4. A scan fails if it can't read a shard that it needs. A listing for one key or tag needs only that key's shards,
//     and a usage listing reports which other shards it has omitted.
//  5. A listing fails if a restore finishes while it runs.
//  6. Stale peeks and policy memory figures need no leader, so they may be out of date.
//
// A reply from another node can have any size, because it is paginated (downloads.go).
package reads

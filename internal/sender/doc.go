// Package sender gets operations to their shards, and applies each at most once. The Go client sends all its
// operations through it. A node sends its lease requests, syncs and probes.
//
// There is one [Sender] per shard. It collects the operations of concurrent calls in batches, and numbers the
// batches within a session, so that the shard recognizes a repeated one (docs/decisions/0003).
//
// # Retries
//
// After an attempt, each operation of a batch is in one of these states:
//
//   - It has a result, or was rejected for good. It is done.
//   - The whole batch was refused for now, or didn't go out. The sender pauses, and sends the same bytes again.
//   - It was not applied, and repeating the batch won't help. The sender pauses, and returns it to its [Call], which
//     submits it again. It then becomes part of a new batch, possibly for another shard.
//   - It may have been applied. The sender pauses, and sends the same bytes again, until the shard answers. If the
//     sender or the call gives up, the outcome is unknown. The operation never becomes part of another batch.
//
// # Files
//
//   - call.go splits a caller's operations by shard, and waits for them.
//   - sender.go queues them, and decides when to send the next batch.
//   - batch.go tracks whether a batch may have been applied, encodes it, and hands out its results.
//   - send.go sends a batch, and retries it.
//   - lease.go sends the requests of package membucket, and probe.go those of the breaker.
package sender

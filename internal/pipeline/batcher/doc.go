// Package batcher delivers operations to their shards, and ensures that each is applied at most once. The Go client
// sends all its operations through it. A node uses it for lease requests, syncs and probes.
//
// An [Item] is a complete request, so all its budgets share one batch and one outcome.
//
// There is one [Sender] per shard. It collects the operations of concurrent calls in batches, and numbers the
// batches within a session, so that the shard recognizes a repeated one (docs/decisions/0003).
//
// A rejection is an error response with the outcome "not applied". It is permanent if the same batch would be rejected
// again.
//
// # The life of a batch
//
// A [Call] splits its items into parts, one for each shard. A part joins the last batch in its sender's queue. A
// worker takes the batch from the queue, numbers and encodes it, and sends it. The batch's operations never change after
// that. Items get their results as soon as they arrive. The batch's state describes the items that have none yet:
//
//	state         meaning                             the sender then
//	sendable      not sent yet, or rejected for now   sends the same bytes
//	maybeApplied  sent, and the outcome is unknown    sends the same bytes, until the shard answers
//	discarded     not applied, and must never go out  returns the parts to their calls
//
// The state changes like this:
//
//	from          to            when
//	sendable      maybeApplied  the first byte of an attempt goes out
//	sendable      discarded     a caller leaves the encoded batch
//	maybeApplied  sendable      a node rejects the whole batch for now (*)
//	maybeApplied  discarded     a node rejects items, or permanently rejects the batch (*)
//	maybeApplied  discarded     the shard replays its saved reply, which rejects items
//
//	(*) only if no earlier attempt has an unknown outcome
//
// Each part returns to its call once: when it has all its results, when its caller leaves, or when the sender stops
// sending the batch. What happens to items without a result depends on the state at that point:
//
//   - If it is maybeApplied, they fail with an unknown outcome. They never join another batch.
//   - If a node has permanently rejected them, or the caller has left, they fail and are not applied.
//   - Otherwise, the call submits them again.
//
// An item also fails with an unknown outcome if a reply is lost, and the retry finds that its policy does not exist.
//
// # Batches that overlap
//
// Batches in flight may be applied in any order, so nothing may depend on their order. A caller that needs its calls
// ordered must wait for each one. Package membucket does this for a key's lease requests and syncs by keeping at most
// one outstanding. Only the report of an ended lease may overlap with them, which is safe: if a lease request overtakes
// the report, the cluster grants fewer tokens, never more.
//
// # Files
//
//   - call.go splits a caller's operations by shard, and waits for them.
//   - sender.go queues them, and schedule.go decides when to send the next batch.
//   - session.go numbers the batches, so that a stuck batch doesn't delay the others.
//   - batch.go tracks whether a batch may have been applied, encodes it, and delivers its results.
//   - send.go sends a batch, and retries it. errors.go classifies the errors of its attempts.
//   - format.go adapts operations to the cluster's format.
//   - background.go sends the requests of package membucket, and probe.go those of the breaker.
//   - settle.go determines whether a batch has been applied after its callers have left. verdict.go reads the reply.
package batcher

// Package limiter decides batches of operations. A batch may arrive at any node.
//
// All callers come in through [Limiter.Do] (door.go), and other nodes through [Limiter.DoForwarded]. Their batches
// take the same path:
//
//	planAndSend                                                                   limiter.go
//	    makePlan                                                                  plan.go
//	        resolveRequests      finds the limits and shard of each request       resolve.go
//	        decideFromMemory     decides what needs no shard                      memory.go
//	        markFailureRules     finds what may be decided in an outage           unavailable.go
//	        recall               finds answers that a pool has left behind        recall.go
//	        split                groups what needs a shard into parts             split.go
//	    sendPlan                                                                  send.go
//	        sendPart             for each part; shards work in parallel
//	            sendWithBreaker  only if the part has failure rules               unavailable.go
//	            sendWithRetries                                                   retry.go
//	                sendInLane   takes turns, and combines small parts            lanes.go
//	                  sendNumbered  finds out what a failed leader has done       numbered.go
//	                    sendOnce to this node's own log, or to the leader         send.go
//	        reroute              divides parts again after a split                reroute.go
//	        learnReplies         tells the memory what the shards have said       memory.go
//	        applyFailureRules    for parts whose shard is down                    unavailable.go
//	        planAgain            for keys that a pool has moved meanwhile         pool_change.go
//	        mergeReplies         puts the results in order                        reply.go
//
// The rules for memory and for outages are in package steps, which the Go client follows, too.
//
// The other files:
//
//   - delegate.go lets a plan leave some requests to another.
//   - loopback.go connects the limiter to package batcher, which fetches tokens for memory.go and probes shards
//     that are down.
//   - shards.go declares what the limiter needs from the logs.
//   - catalog.go declares what it needs from the catalog. It also waits for the catalog, and looks up routes.
//   - adapter.go encodes batches for Envoy and Redis clients.
//   - client_hints.go adds policies to replies and errors, for the Go client's routes and failure rules.
//   - handover.go makes all nodes report their takes from memory before a refund or a reset.
//   - stale_peek.go answers a peek from any replica.
//   - hot.go finds the keys that need leases in auto mode.
//   - load.go finds overloaded shards, and atomic batches that a split could break.
//   - metrics.go has the metrics of the limiter's own work. Results go to an [activity.Recorder].
//
// Callers can rely on this:
//
//   - An invalid operation never reaches a log. It gets an error as its result, and the
//     other operations proceed. Only an atomic batch is refused as a whole.
//   - Every error is an [api.Problem], and its outcome says whether something may have
//     been applied. If one attempt had an unknown outcome, a later attempt never turns
//     it into "not applied".
//   - Operations that were not applied are tried again until the deadline, for example
//     while a shard elects a leader. If the outcome is unknown, the node asks the next leader,
//     or tries again if that can't charge anything twice.
//   - A forwarded batch is never forwarded again.
//
// The package knows nothing about Raft or HTTP. It declares the interfaces that it needs
// ([Shards], [Catalog]), and package server implements them.
package limiter

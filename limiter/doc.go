// Package limiter finds out who decides each request of a batch: its shard, this node's memory, or a failure rule. A batch
// may arrive at any node.
//
// All callers come in through [Limiter.Do], and other nodes through [Limiter.DoForwarded]. Both lead to the function in
// decide.go, which has the steps. Package delivery gets the parts of a batch to their leaders. The rules for memory and
// for outages are in package steps, which the Go client follows, too. docs/ARCHITECTURE.md has a take's whole way.
//
// Callers can rely on this:
//
//   - An invalid operation never reaches a log. It gets an error as its result, and the
//     other operations proceed. Only an atomic batch is refused as a whole.
//   - Every error is an [api.Problem], and its outcome says whether something may have been applied.
//   - A forwarded batch is never forwarded again.
//
// The package knows nothing about Raft or HTTP. It declares the interfaces that it needs
// ([Shards], [Catalog]), and package server implements them.
package limiter

// Package limiter determines how each request in a batch is decided: by its shard, from this node's memory, or by the
// outage fallback. A batch may arrive at any node.
//
// Callers enter through [Limiter.Do], and other nodes through [Limiter.DoForwarded]. Both lead to the function in
// decide.go that runs the steps. Package delivery sends the parts of a batch to their leaders. The rules for serving
// from memory and for outages are in package localdecide, which the Go client shares. docs/ARCHITECTURE.md describes
// the full request path.
//
// Callers can rely on the following:
//
//   - An invalid operation never reaches a log. Its result is an error, and the other operations proceed. Only an
//     atomic batch is rejected as a whole.
//   - Every error is an [api.Problem], and its outcome says whether something may have been applied.
//   - A forwarded batch is never forwarded again.
//
// The package is independent of Raft and HTTP. It declares the interfaces that it needs ([Shards] and [Catalog]), and
// package server implements them.
package limiter

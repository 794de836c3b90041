// Package wire defines the binary encoding of operations and their results. The same encoding is used from the Go
// client to a node, between nodes and in the log. See docs/decisions/0001.
//
//   - batch.go, op.go, costs.go, hold.go: a batch and its operations.
//   - reply.go: their results.
//   - extension.go: what format 4 adds to both.
//   - budget.go, budget_receipts.go, credit.go: requests with several budgets, and prepaid credits.
//   - meter.go, receipt.go: how usage is recorded, and how a refund finds it again.
//   - limitset.go, limitset_encoding.go: the limits that an operation was decided with.
//   - external.go: the limits of Envoy rules and Redis commands, which are encoded in a policy name.
//   - frame.go: how the Go client's streams carry batches and replies.
//
// A change to a released layout needs a new version number. The client imports this package, so it must
// not depend on other modules.
package wire

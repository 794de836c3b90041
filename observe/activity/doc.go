// Package activity records the responses that a node has sent to its callers. A [Recorder] inspects each reply, keeps
// the last hour's [Traffic], the busiest keys and callers and the decision metrics in memory, and passes denials to
// package denials. None of this is replicated, so [Cluster] queries every node and merges the results.
package activity

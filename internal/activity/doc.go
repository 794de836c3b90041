// Package activity records what a node has told its callers: [Denials] in files, and the last hour's [Traffic]
// and the busiest keys and callers ([Top]) in memory. None of it is replicated, so a query asks all nodes and
// merges their answers.
package activity

// Package activity records what a node has told its callers. A [Recorder] looks at each reply. It keeps [Denials] in
// files, and the last hour's [Traffic], the busiest keys and callers, and the metrics of decisions in memory. None of
// it is replicated, so a query asks all nodes and merges their answers.
package activity

// Package activity records what a node has told its callers. It keeps denials in files and the last hour's
// take counts in memory. None of it is replicated, so a query asks all nodes and merges their answers.
package activity

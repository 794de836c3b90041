// Package activity remembers what a node has told its callers: the denials in files, and the number of takes
// of the last hour in memory. None of it is replicated, so a query asks all nodes and merges their answers.
package activity

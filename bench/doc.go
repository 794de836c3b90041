// Package bench measures the Raft library alone, as a baseline for bench/compare, which measures whole clusters.
package bench

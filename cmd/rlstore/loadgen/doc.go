// Package loadgen generates load for rlstore bench, and measures throughput and latency.
//
// A call is one take or one batch. Calls are sent in one of two ways:
//
//   - In a closed loop (Rate is 0), each caller waits for a response before making its next call. If the cluster
//     stalls, fewer calls are made, so the results understate the latency.
//   - In an open loop, calls follow a fixed schedule. Latency is measured from the scheduled time, even if no caller
//     was free, so a stall affects every call that was due while it lasted.
//
// Latencies include only calls that received a decision, and warm-up results are discarded. The run ends when the
// last response arrives.
package loadgen

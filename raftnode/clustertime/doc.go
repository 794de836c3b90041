// Package clustertime implements a clock that only moves forward and never runs faster than real time, even across
// leader changes. The exceptions are clock drift and forward jumps of up to a second.
//
// [SteadyClock] measures time on one node and ignores jumps in the system clock. A [Timekeeper] carries one shard's
// time over from one leader to the next.
//
// Calendar windows need the time of day, which can also move backward. [MajorityTime] determines it.
package clustertime

// Package clustertime is a clock that only moves forward, and never faster than real
// time, even if another node becomes the leader. The exceptions are clock drift and
// forward jumps of up to a second.
//
// [SteadyClock] measures time on one node and ignores jumps of its clock. A [Timekeeper]
// continues the time of one shard from one leader to the next.
//
// Calendar windows need the time of day, which can also move backward. [MajorityTime] determines it.
package clustertime

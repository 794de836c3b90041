// Package oracle is a second implementation of rlstore's state machines, for tests. It is naive and slow, and
// shares no code with package fsm, so that it doesn't repeat that package's mistakes. Both decode operations with
// package wire.
//
// [Shard] checks the replies of a shard's state machine. [Catalog] tracks each policy's limits at each revision.
//
// The oracle has exactly one state and expects exactly one reply to each operation. It doesn't model a shard's memory,
// so the machine reports which buckets the sweep deleted and which operations found no room for a new bucket, and the
// oracle checks that both were permitted.
//
// It models headroom and multi-budget requests only as package workload uses them: with enforced limits, and without
// waits, permits, leases, pools, blocks, overflow or atomic batches.
//
// It supports every format and the upgrades between them, but it doesn't model usage, credits or receipts. It therefore
// trusts the machine's numbers for any policy that has ever had keep or credits, or that has shared a request or an
// atomic batch with such a policy. For those policies it checks only retries and how holds end (believe.go). The
// billing checker in package check verifies the numbers against the documented sums, and package compat compares them
// with past releases.
//
// Each part of the model begins by citing the text that specifies its rules. If the oracle and the machine disagree,
// that text determines which is right.
package oracle

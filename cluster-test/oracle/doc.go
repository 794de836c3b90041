// Package oracle is a second implementation of rlstore's state machines, for tests. It is naive and slow, and
// shares no code with package fsm, so that it doesn't repeat that package's mistakes. Both decode operations with
// package wire.
//
// [Shard] says whether the replies of a shard's state machine are right. [Catalog] knows the limits of each
// policy at each revision.
//
// The oracle has exactly one state, and expects exactly one reply to each operation. It doesn't model a shard's
// memory, so the machine tells it which buckets the sweep has deleted, and which operations found no room for a
// new bucket. The oracle checks that both were allowed.
//
// It knows headroom and several budgets only as package workload uses them: with enforced limits, and without
// waits, permits, leases, pools, blocks, overflow or atomic batches.
//
// It knows all formats, and the upgrades between them. It has no model of usage, credits or receipts. So it believes the
// machine's numbers for each policy that has ever had keep or credits, and for each that has shared a request or an atomic batch
// with one. There, it checks only retries and how holds end (believe.go). The till in package check tests those numbers by the
// documented sums, and package compat compares them with the releases.
//
// Each part of the model begins by saying where its rules are written. If the oracle and the machine disagree, that
// text says which of them is right.
package oracle

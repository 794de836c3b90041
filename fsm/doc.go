// Package fsm implements [Machine], the replicated state machine that decides every take in one shard. This comment is
// its contract. The catalog's state machine is in package catalogfsm.
//
// The machine is deterministic: its state and its responses depend only on the entries that it has applied. It uses no
// clocks, floating-point numbers, random numbers or goroutines, and map iteration order has no effect on it. A replica
// that has loaded a snapshot behaves exactly like one that applied the whole log.
//
// Most constants in this package are therefore part of the format, even if they look tunable. If two versions
// had different values, their replicas would diverge. docs/decisions/0021-formats.md says how to change one.
//
// The caller must:
//
//  1. Create entries with [EntryWriter] for operations, or with an Encode function for the other kinds in entry.go.
//     Timestamp them with cluster time, mark them with the cluster's format ([header.SetFormat]), and commit them
//     through Raft.
//  2. Pass each committed entry to [Machine.Apply] once, in the order of the log, from one
//     goroutine. Apply keeps none of the entry's bytes. Applied.Replies has one encoded reply
//     for each call of [EntryWriter.Add], in the same order. The caller owns the replies.
//  3. Stop the replica if Apply returns an error, which means that the entry is damaged or was written by a newer
//     version. A replica that skipped the entry would diverge from the others, so the machine rejects all later entries
//     and won't write a snapshot.
//  4. To take a snapshot, call [Machine.Capture] and [Capture.WriteTo], and always finish with [Capture.Release]. These
//     may be called from any goroutine and concurrently with Apply, which copies a page before changing it.
//  5. To load a snapshot, call [Machine.LoadSnapshot]. It replaces the whole state, or nothing
//     if it fails.
//  6. [Machine.StalePeek], [Machine.ReadUsage] and [Machine.Stats] may be called from any goroutine.
//  7. Propose a tick periodically while the shard is idle. Ticks remove what has expired, and switch the shard to a
//     new format. No tick is needed if Stats shows that there is nothing to do.
//
// The machine guarantees the following:
//
//  1. Its time comes from the entries and never moves backward. If an entry's timestamp is older than the previous one,
//     the machine uses the previous one.
//  2. An operation carries its limits, as a [policy.Set]. The machine doesn't store policies. A policy name
//     and a key together identify a bucket.
//  3. A take is charged to all limits of its bucket, or to none. A denied take charges nothing,
//     unless it sets Overdraw. A peek charges nothing, but may switch its bucket to edited limits. A failed operation
//     charges nothing. It may settle its hold if that has expired, and note that its key has overflowed.
//  4. An atomic batch, or a request with several budgets, is charged as a whole, or not at all.
//  5. An operation fails if the shard doesn't own its slot.
//  6. An operation with a request ID is applied only once per caller within 5 minutes. A batch in a session is applied
//     only once within 10 minutes of the session's last use. A retry receives the original response.
//  7. A hold is a reservation, a permit or a lease. It is created once under its ID and settled
//     once. No permit is granted beyond the concurrency limit, but an edit may lower the limit below the number in use.
//     Together, a bucket's takes and the tokens spent from its leases stay within the limits.
//  8. All memory is bounded by constants, except for the buckets, the ledger and the backup that a restore is loading.
//     A full bucket without holds is deleted, because it is equivalent to a new one. The work for an entry depends on
//     the entry's size rather than the size of the state, with these exceptions: a reset or an import visits all holds
//     of its bucket, and a purge, a fork, the end of a restore and the first entry in format 4 read the whole shard.
//  9. If the machine finds a corrupt bucket, it replaces it with a new one, and [Stats]
//     counts the replacements by kind of [Corruption]. The damage is local, so this replica then differs from
//     the others for that bucket. If the damage hides which policy the bucket had, that policy's key count and
//     memory usage stay too high until the replica loads a snapshot. [Capture.WriteTo] fails rather than write a
//     corrupt bucket.
//  10. From format 4 on, usage is what a key was served, at the cost that its caller stated. No limit affects it.
//     From format 5 on, each of those tokens is posted to one window, and paid in one way; see package ledger.
//
// # Reading the code
//
// The rules are split into packages that can be read independently. Each imports only those listed after it:
//
//	decide      the path of an operation: admit, judge, commit; start at its package comment to follow a take
//	accounting  what an operation does to usage, credits, blocks and warnings
//	legacy      what formats 1 to 3 do instead
//	store       the records of buckets and holds, their memory, and the sweep
//	bucket      one key's limits: prices, verdicts and edits
//
// Beneath these, package algorithm provides the arithmetic, and packages ledger, retries, holds and outbox each own
// their data. The transcripts in testdata/scenarios demonstrate every feature.
//
// This package itself handles whatever concerns the shard as a whole:
//
//	machine.go         applies the entries of entry.go; upkeep.go removes what has expired
//	switches.go        how an edit reaches idle buckets
//	usage.go           lists usage; credit_list.go lists credits
//	outbox.go          the warnings that wait for delivery as webhooks
//	divide.go          how a shard is divided, by a fork (fork.go, fork_prepare.go) or for a restore (backup_split.go)
//	backup_restore.go  how a backup is restored
//	pass_time.go       how a backup or a stopped node's state catches up with the present
//
// A snapshot is Raft's copy of one shard and is "loaded". A backup is an operator's copy of the whole cluster and is
// "restored".
package fsm

// Package oracle is a second implementation of rlstore's state machines, for tests. It is simple and slow, has
// its own decoder of log entries, and shares no code with package fsm, so that it doesn't repeat its mistakes.
//
// [Shard] says whether the replies of a shard's state machine are right. [Catalog] knows the limits of each
// policy at each revision.
//
// The documentation allows the store to drop a full bucket at any time. So the model keeps a list of possible
// states for each bucket, and continues with those that explain the replies.
//
// Quoted comments restate the documented rule that the code models.
package oracle

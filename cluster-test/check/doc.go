// Package check finds out whether the callers of a cluster got correct answers.
//
// Its input is the callers' requests and answers ([History]), and what each process of a node applied ([Replica]).
// [Check] reports a [Violation] unless all of this is true:
//
//  1. All replicas applied the same entries, in order (logs.go).
//  2. The answers agree with the order of real time, and cluster time is never faster (order.go).
//  3. Every change of a policy is in the catalog's log, and the shards used the catalog's limits (catalog.go).
//  4. A replay of each shard's log gives the replies that package oracle expects, and callers got these
//     (replay.go). Together with 2, that makes the history linearizable.
//  5. A request explains each operation in the logs, and its caller was not told that nothing was applied (owner.go).
//  6. No limit admitted more than it promises. This doesn't use the oracle's arithmetic (bound.go).
//  7. Takes that were decided without the log stayed within the promise of their mode (offlog.go).
//  8. Each listing of usage equals the [Till], which adds up what callers were told (till*.go). The parts of each
//     row add up. Credits add up and are spent once, the headroom is kept, and an organization has used as much as its
//     users.
//  9. After a split, each key's history continues in one shard, and no retry is charged again (splits.go).
//
// The input must meet these conditions:
//
//  1. The history starts with the cluster, and has every request that may have been applied.
//  2. Each applied command is in the log of at least one replica.
//  3. All times of the history are from the same clock, which never jumps. Call is read before the request is
//     sent, and Return after the answer has arrived.
//  4. If a caller sends a request again with the same id, both attempts are one [Op]. Two callers with the same
//     id are two.
//
// Check can't see:
//
//  1. which of two requests without an answer was applied;
//  2. whether a request was rejected for the right reason, such as the quota of a greedy caller;
//  3. how much failure rules allowed over several outages;
//  4. stored state that no later operation uses.
package check

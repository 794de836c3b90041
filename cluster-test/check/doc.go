// Package check finds out whether callers of rlstore got correct answers.
//
// Its input is the callers' requests and answers ([History]), and what the nodes' state machines applied
// ([Replica]). It has its own decoder of log entries and its own model of all limits, the oracle, so that it
// doesn't repeat the mistakes of the store. [Check] reports a [Violation] if:
//
//  1. Replicas applied different entries at the same index, or in the wrong order.
//  2. A log entry doesn't follow its documentation.
//  3. An answer differs from the oracle's at the same place in the log.
//  4. An answered operation is not in the log.
//  5. An operation is in the log, but nobody asked for it, or its caller was told that nothing was applied.
//  6. A request id was charged twice.
//  7. An operation returned before another one was called, but comes after it in the log.
//  8. Cluster time went back, or ran faster than real time.
//  9. A limit admitted more than burst + rate*elapsed/per in some interval, or more than its rate in a window,
//     or there were more permits than slots.
//  10. A change of a policy is not in the catalog's log, or a shard used limits that the catalog never had.
//  11. No order of the operations on a key explains their answers (linearizability). This doesn't use the logs.
//  12. A take was decided from memory or by a failure rule, but its policy doesn't allow that; or more was spent
//     from a lease or a soft bucket than docs/policies.md promises.
//  13. A caller was rejected because of what greedy callers use.
//
// Quoted comments restate the documented rule that the code models.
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

// Package check verifies that a cluster's callers received correct responses.
//
// Its input is the callers' requests and responses ([History]) and the entries that each node process applied
// ([Replica]). [Check] reports a [Violation] unless all of the following hold:
//
//  1. All replicas applied the same entries, in order (logs.go).
//  2. The responses are consistent with real-time order, and cluster time never runs faster than real time (order.go).
//  3. Every policy change is in the catalog's log, and the shards used the catalog's limits (catalog.go).
//  4. Replaying each shard's log produces the replies that package oracle expects, and callers received those replies
//     (replay.go). Together with 2, this makes the history linearizable.
//  5. Every operation in the logs belongs to a request whose caller was not told "not applied" (owner.go).
//  6. No limit admitted more than it promises. This doesn't use the oracle's arithmetic (bound.go).
//  7. Takes that were decided without the log stayed within the promise of their mode (offlog.go), and a cached
//     denial repeats a recent one in a log (remembered.go).
//  8. Every usage listing matches the billing checker ([BillingChecker]), which totals what callers were told
//     (billing*.go). The parts of each row add up, credits add up and are spent only once, headroom is preserved, and
//     an organization's usage equals that of its users.
//  9. After a split, each key's history continues in one shard, and no retry is charged again (splits.go).
//
// The input must meet these conditions:
//
//  1. The history starts with the cluster, and has every request that may have been applied.
//  2. Each applied command is in the log of at least one replica.
//  3. All times of the history are from the same clock, which never jumps. Call is read before the request is
//     sent, and Return after the answer has arrived.
//  4. If a caller resends a request with the same ID, both attempts form one [Op]. Requests from two callers with the
//     same ID are separate.
//
// Check can't determine:
//
//  1. which of two requests without an answer was applied;
//  2. whether a request was rejected for the right reason, such as a greedy caller exceeding its share;
//  3. how much the outage fallback allowed over several outages;
//  4. whether stored state that no later operation uses is correct.
package check

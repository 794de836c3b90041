// Package transport sends binary batches, JSON requests and downloads to individual nodes. It adds the access token and
// turns connection failures into descriptive errors. Choosing a node and retrying are left to the caller, with one
// exception: a request is resent if the node rejected its token, which is safe because nothing was applied.
//
// Each [Node] has one link, which owns its connections (link.go). A call (call.go) uses the link's persistent stream if
// there is one (upgrade.go, stream.go), and otherwise its connection pool (pool.go, pooled.go). distance.go detects
// distant nodes.
//
// If the node responds with the reason for a failure, the error is an [*api.Problem].
//
// # Health mechanisms
//
// Ten mechanisms decide whether a node or shard is usable; the last three are in package directory. RTT is the node's
// round-trip time, timeout is the value of client.WithTimeout, and a sole endpoint is a node with [Node.IsOnly].
//
//	Mechanism (test that fails without it)
//	  Signal                               Threshold                   Effect
//
//	MarkUnhealthy (TestReachesLeaderThroughOtherNodes)
//	  connection error or request timeout  first failure; a batch      prefer other nodes for 3 s, or until a
//	                                       times out after 2 s         redirect names the node as leader
//
//	expectAnswer (TestASilentNodeCostsOneShortWait)
//	  late batch, then an unanswered ping  100 ms + RTT, then 200 ms   retry on a healthy node, if any; avoid this
//	                                       + ColdTrips*RTT             one until it answers, for at most 1 min
//
//	leaveSilentConnections (TestBehindOneAddressAClientLeavesANodeThatIsFrozenOrCannotServe)
//	  late batch at the sole endpoint      300 ms + RTT, or twice a    reconnect, and retry if a ready node answers;
//	                                       recent slow reply           each retry doubles the threshold
//
//	expectBytes (TestConnectionsThatAFirewallHasForgottenAreReplacedTogether)
//	  no bytes after a ping or a request   2 s                         close the node's connections and fail their
//	  for routes                                                       calls
//
//	ReconnectIfRejectionsPersist (TestAClientFollowsANameToAnotherNode)
//	  Draining, or a redirect to the same  recurs after 1 to 3 s with  reconnect (not with OnlyEndpoints)
//	  address                              no batch accepted
//
//	redial (TestAttemptsToConnectBackOff)
//	  dial error, not timeout              first failure               fail further dials, backing off up to 250 ms
//
//	gateway (TestAGatewaysPlain404IsAnOutageEvenIfAllBatchesHaveUsedAStream)
//	  plain 404 on a route that a node     first response              treat every plain 404 as NoLeader until a
//	  has served                                                       node answers
//
//	directory.rateEndpoint (TestOnlyEndpointsFailOverAndRecover)
//	  NoLeader, NotLeader, Draining, or    first response              with OnlyEndpoints: MarkUnhealthy, undone by
//	  an unknown outcome                                               a commit; also reconnect a sole endpoint
//
//	Directory.Breaker (TestDefaultRuleAppliesToUnknownPolicies)
//	  failed call before any node has      no success for              fail calls immediately until a node sends
//	  sent routes                          min(1 s, timeout/2)         routes
//
//	Directory.NewBreaker (TestBreakerFailsCallsAtOnce)
//	  failed call to a shard               no success for              fail the shard's calls immediately until a
//	                                       min(1 s, timeout/2)         probe or batch succeeds
//
// At a sole endpoint, leaveSilentConnections replaces expectAnswer. If callers have only canceled, a breaker usually
// waits for the full timeout; see its RecordCancel. [Node.Reconnect] allows a burst of four, then one per second. A
// node can also trigger it with [wire.NoticeCannotServe], unless the client uses its advertised address.
package transport

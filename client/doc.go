// Package client is the Go client for rlstore, a distributed rate limiter.
//
//	c, err := client.New([]string{"http://127.0.0.1:8101"})
//	d, err := c.Take(ctx, "demo", "user:42", 1)
//	if err == nil && !d.Allowed {
//		// try again after d.RetryAfter
//	}
//
// Create one Client per process and share it: it is safe for concurrent use, and concurrent takes are batched, which
// makes each one cheaper. The package imports only the standard library and other packages of rlstore.
//
// # Index by task
//
// Most programs need only these six:
//
//   - [New] creates a client.
//   - [Client.Take] checks a rate limit or a quota, and charges it.
//   - [Client.TakeAndWait] waits for the tokens instead of being denied.
//   - [Client.Peek] reads what is left.
//   - [Client.Refund] undoes a take.
//   - [Client.Close] returns unused tokens and reports pending usage.
//
// For other tasks, start here:
//
//   - Limit an HTTP or gRPC server: [github.com/rlstore/rlstore/client/rlhttp],
//     [github.com/rlstore/rlstore/client/rlgrpc].
//   - Test without a cluster: [github.com/rlstore/rlstore/client/rltest].
//   - Take for many keys in one call: [Client.TakeBatch].
//   - Give a take an idempotency key: [RequestID].
//   - Limit concurrency: [Client.Acquire].
//   - Charge a cost that is only known afterwards: [Client.Reserve].
//   - Find out why a key is denied: [Client.Explain], [Client.Denials], [Client.Top].
//   - Block or unblock a key: [Client.Ban] and [Client.LiftBan], [Client.Pause] and [Client.Unblock], [Client.Reset].
//   - Edit limits: [Client.PutPolicy], [Client.PutOverride], [Client.SetPlan].
//   - Bill customers: [Client.Usage], [Client.KeyUsage], [Client.AddCredits].
//   - Manage access tokens: [Client.CreateToken], [Client.RevokeToken].
//   - Back up and restore: [Client.SaveSnapshot], [Client.Restore].
//   - Operate a cluster: [Client.Cluster], [Client.Events], [Client.Drain], [Client.Split].
//
// # Batches and retries
//
// The client does the following for you:
//
//  1. It batches concurrent calls. While a batch is in flight to a shard, new calls for that shard are queued for the
//     next batch. A lone take is sent immediately, and batches grow with the load. If the cluster is 15 ms or more
//     away, batches overlap, so that a call takes one round trip however many others are in flight.
//  2. It sends each take to the leader of its shard. If the leader changes or a connection
//     breaks, the client finds the new leader. If it can't reach the leader directly, it goes
//     through another node. For a cluster behind a gateway, see [WithOnlyEndpoints].
//  3. It retries, and each take is charged only once. Batches are numbered, so the cluster detects a retry and returns
//     the original response. However, a take may be charged twice if a proxy in front of the nodes retries the client's
//     requests.
//  4. Errors say whether anything was charged. After [ErrOutcomeUnknown], the cluster may have
//     applied the call. After any other error, it has not.
//
// A denied take is a normal result, not an error.
//
// # Time
//
// The cluster refills buckets by its own time, so the client's clock has no effect on the cluster's decisions. Leases,
// soft buckets and local buckets use the client's [Clock], but only to measure elapsed time. Durations in
// responses count from the moment of the decision. They are not adjusted for network delay.
//
// # Limits
//
// If the outcome of a batch is still unknown after 60 seconds, the client stops retrying and returns
// [ErrOutcomeUnknown]. The cluster can detect a retried batch for ten minutes.
package client

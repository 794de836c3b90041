package adapter

import (
	"context"
	"crypto/x509"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// Remote decides batches in another process's cluster. The Go client provides one.
type Remote interface {
	AccessChecker
	// UseCAs makes each new connection ask for the CAs to trust. Call it first.
	UseCAs(current func() *x509.CertPool)
	// ReloadTokenWith sets the source of a replacement for a rejected token. Call it first.
	ReloadTokenWith(read func() (string, error))
	// Connect returns once the cluster has answered.
	Connect(ctx context.Context) error
	// RefreshRules asks for the policies that could allow takes in an outage. Otherwise, the client notices an edit only
	// with a policy's next take.
	RefreshRules(ctx context.Context)
	// AsProblem returns the problem with which a node would report one of the client's errors.
	AsProblem(err error) *api.Problem
	// ForgetOutage lets the next calls try the cluster, instead of failing at once.
	ForgetOutage()
	// AssumeOpen lets the takes of a policy pass in an outage, until the client learns the policy, or that there is none.
	AssumeOpen(policy string)
	// AssumesOpen reports whether that assumption was made, and hasn't turned out wrong.
	AssumesOpen(policy string) bool
	// KnownPolicy returns what the client has learned about a policy, or nil.
	KnownPolicy(policy string) *wire.LimitSet
	// AskForHTTPSettings asks all nodes in the background, because most may be unresponsive. receive gets each answer.
	AskForHTTPSettings(policy string, receive func(api.HTTPSettings))

	// Credits lists the credits of a key.
	Credits(ctx context.Context, policy, key string) (api.CreditList, error)
	// PeekHeld sends a peek as JSON, so that it reports what reservations hold, which a batch can't.
	PeekHeld(ctx context.Context, body any, afterMS int64) (api.PeekResponse, error)
	// Explain forwards a request to a node.
	Explain(ctx context.Context, take api.ExplainRequest) (api.Explanation, error)
	// TakeOnNode sends a take as JSON, so that a node applies on_unavailable. It is for programs that exit after one
	// take, such as 'rlstore take', whose local bucket would start full on every run. It returns the client's errors.
	TakeOnNode(ctx context.Context, take api.TakeRequest) (api.Decision, error)
	// Do returns the encoded reply to b, or a problem if nothing was applied. It ignores b's session and caller.
	Do(ctx context.Context, b *wire.Batch) ([]byte, error)
}

// DoFunc is a [Store] that passes its 1 to [api.MaxBatch] requests to an entry point as one batch.
type DoFunc func(ctx context.Context, who Identity, b *wire.Batch) (reply []byte, err error)

// Decide implements [Store].
func (do DoFunc) Decide(ctx context.Context, who Identity, requests []Request) []Result {
	var b wire.Batch
	for _, r := range requests {
		r.PolicyIndex = b.AddPolicy(r.Policy)
		b.Add(r.Op)
	}
	encoded, err := do(ctx, who, &b)
	var reply *wire.Reply
	if err == nil {
		reply, err = wire.DecodeReply(encoded)
	}
	if err != nil {
		return slices.Repeat([]Result{{Err: err}}, len(requests))
	}
	results := make([]Result, len(requests))
	var res wire.Result
	for i := range results {
		switch _, err := reply.Next(&res); {
		case err != nil: // the shard may have applied the batch
			results[i].Err = api.NewProblem(api.OutcomeUnknown, "%v", err)
		case res.Status == wire.StatusError:
			results[i].Err = res.Problem()
		case res.Status.HasLimits():
			results[i] = resultOf(&res, &reply.Sets[res.SetIndex])
		}
	}
	return results
}

func resultOf(res *wire.Result, set *wire.LimitSet) Result {
	limit, v := &set.Limits[res.BindingIndex], res.Limits[res.BindingIndex]
	counted := set.Enforcement != wire.EnforceOff && set.Source != wire.FromOpen
	r := Result{
		Allowed: res.Allowed(set), Shadowed: res.Shadowed, Limit: limit.Burst, Remaining: v.Remaining,
		Charged:    counted && res.Status == wire.StatusAllowed && (!res.Shadowed || res.ShadowedBy(set) >= 0),
		RetryAfter: wire.SpanOfMicros(v.RetryAfterUS), ResetAfter: wire.SpanOfMicros(v.ResetAfterUS),
		Window: limit.Window(), Wait: wire.FromMicros(res.WaitUS), Receipt: res.Receipt,
		Credits: res.HasCredits(set) && !set.HasBlockLimit(),
		Overage: limit.ReportsOverage, Unenforced: set.Enforcement != wire.EnforceFully,
		RememberFor: time.Duration(res.RememberMS) * time.Millisecond,
	}
	for i, v := range res.Limits {
		if l := &set.Limits[i]; r.Allowed && limit.ReportsOverage && !l.ReportsOverage && !l.Shadow {
			r.Consider(l.Burst, v.Remaining, wire.SpanOfMicros(v.ResetAfterUS), l.Window())
		}
	}
	return r
}

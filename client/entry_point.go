package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/pipeline/batcher"
	"github.com/rlstore/rlstore/internal/pipeline/localdecide"
	"github.com/rlstore/rlstore/internal/pipeline/multibudget"
	"github.com/rlstore/rlstore/internal/util/connerr"
	"github.com/rlstore/rlstore/internal/wire"
)

// entryPoint implements [adapter.Remote].
type entryPoint struct{ accessChecker }

func (d entryPoint) Connect(ctx context.Context) error {
	err := d.c.dir.Connect(ctx)
	if last := d.c.dir.RefreshError(); err != nil && connerr.BlamesTLS(last) { // a timeout would hide that
		err = last
	}
	return toClientError(err)
}

func (d entryPoint) Credits(ctx context.Context, policy, key string) (api.CreditList, error) {
	list, err := d.c.Credits(ctx, policy, key)
	if err != nil {
		return list, asProblem(err)
	}
	return list, nil
}

func (d entryPoint) PeekHeld(ctx context.Context, body any, afterMS int64) (api.PeekResponse, error) {
	peek, err := sendAndDecode[api.PeekResponse](ctx, d.c, heldRequest(body, afterMS))
	if err != nil {
		return peek, asProblem(err)
	}
	return peek, nil
}

func (d entryPoint) Explain(ctx context.Context, take api.ExplainRequest) (api.Explanation, error) {
	req := newJSONRequest(http.MethodPost, "/v1/explain")
	req.JSON = take
	req.ReadOnly = true
	explanation, err := sendAndDecode[api.Explanation](ctx, d.c, req)
	if err != nil {
		return explanation, asProblem(err)
	}
	return explanation, nil
}

func (d entryPoint) TakeOnNode(ctx context.Context, take api.TakeRequest) (api.Decision, error) {
	hadID := take.RequestID != ""
	take.RequestID = cmp.Or(take.RequestID, rand.Text()) // so that retries charge once
	req := newJSONRequest(http.MethodPost, "/v1/take")
	req.JSON = take
	decision, err := sendAndDecode[api.Decision](ctx, d.c, req)
	decision.Duplicate = decision.Duplicate && hadID // the caller doesn't know about our own retries
	return decision, err
}

func (entryPoint) AsProblem(err error) *api.Problem { return asProblem(err) }

func (d entryPoint) RefreshRules(ctx context.Context) {
	d.c.refreshPolicies(ctx, d.c.dir.Policies.Lenient())
}

func (d entryPoint) UseCAs(current func() *x509.CertPool) { d.c.transport.UseCAs(current) }

func (d entryPoint) ReloadTokenWith(read func() (string, error)) { d.c.transport.ReloadTokenWith(read) }

func (d entryPoint) AssumeOpen(policy string) {
	d.c.openPolicies.Store(policy, &wire.LimitSet{
		Policy: policy, OnUnavailable: wire.FailOpen,
		// A reply needs a limit. Headers leave out one that is a shadow.
		Limits: []wire.Limit{{Name: "unknown", Rate: 1, PerNS: int64(time.Second), Burst: 1, Shadow: true}},
	})
}

func (d entryPoint) AssumesOpen(policy string) bool {
	known := d.c.dir.Policies.Get(policy)
	return d.c.assumed(wire.Take, policy) != nil && (known == nil || known.FallsBackTo(wire.FailOpen))
}

func (d entryPoint) KnownPolicy(policy string) *wire.LimitSet { return d.c.dir.Policies.Get(policy) }

func (d entryPoint) AskForHTTPSettings(policy string, receive func(api.HTTPSettings)) {
	for _, node := range d.c.dir.Nodes() {
		d.c.tasks.Go(func() {
			var settings api.HTTPSettings
			req := newJSONRequest(http.MethodGet, "/v1/http-settings")
			req.Query.Set("policy", policy)
			req.Query.Set("include", "billed")
			req.Result = &settings
			if d.c.sendOnce(d.c.tasks.Context(), node, req) == nil {
				receive(settings)
			}
		})
	}
}

func (d entryPoint) ForgetOutage() {
	d.c.dir.Breaker.RecordSuccess()
	for _, shard := range d.c.senders.All() {
		shard.Breaker.RecordSuccess()
	}
}

func (d entryPoint) Do(ctx context.Context, b *wire.Batch) ([]byte, error) {
	call := d.c.newCall(b.N)
	defer d.c.freeCall(call)
	call.forProxy = true
	call.Items = call.Items[:0]
	for r := range multibudget.Requests(b) {
		call.Items = append(call.Items, batcher.Item{Request: r})
	}
	call.makeEncodable(b.N)
	decide := d.c.decideEach
	if b.Atomic {
		decide = d.c.takeAtomically
	}
	results, err := decide(ctx, call)
	if err != nil {
		return nil, asProblem(err)
	}
	if err := results[0].Err; err != nil && b.Atomic {
		if p := asProblem(err); !p.Retryable { // a node rejects such a batch as a whole
			return nil, p
		}
	}
	var reply wire.ReplyBuilder
	dst := wire.BeginReply(make([]byte, 0, 160+32*b.N), b.N, api.Commit{})
	for i, resp := range call.encodable {
		for j := range resp {
			if err := results[i].Err; err != nil {
				dst = wire.AppendError(dst, asProblem(err))
			} else {
				dst = reply.Append(dst, &resp[j].Result.Result, resp[j].set)
			}
		}
	}
	encoded := reply.Finish(dst)
	if slices.ContainsFunc(results, func(r BatchResult) bool { return errors.Is(r.Err, context.Canceled) }) {
		d.c.memory.NoteUnheard(b, encoded)
	}
	return encoded, nil
}

// encodableResponse is a response as a node would send it. It has a result for each budget.
type encodableResponse []encodableResult

type encodableResult struct {
	multibudget.Result
	set []byte // Result.Set, encoded; nil if the result has no limits
}

// makeEncodable makes room for the responses of a call whose items have this many budgets in all.
func (call *clusterCall) makeEncodable(budgets int) {
	if budgets == 1 { // most have, so their memory is used again
		call.encodable = call.singleEncodable[:]
		call.encodable[0] = slices.Grow(call.encodable[0][:0], 1)[:1]
		return
	}
	rest := make([]encodableResult, budgets)
	call.encodable = make([]encodableResponse, len(call.Items))
	for i := range call.Items {
		n := call.Items[i].Len()
		call.encodable[i], rest = rest[:n], rest[n:]
	}
}

// copy sets e to resp, without retaining its limits.
func (e encodableResponse) copy(resp multibudget.Response) {
	for i := range resp {
		res := &resp[i]
		e[i] = encodableResult{Result: multibudget.Result{Result: res.Result}}
		e[i].Limits, e[i].OwnCommit = slices.Clone(res.Limits), true
		if res.Hold != nil {
			e[i].Hold = new(*res.Hold)
		}
		if res.Set != nil {
			e[i].set = wire.AppendReplySet(nil, res.Set)
		}
	}
}

// describe sets the only result of e. It reuses its memory.
func (e encodableResponse) describe(answer *localdecide.Answer, kind wire.Kind) {
	answer.Describe(&e[0].Result, kind)
	e[0].set = wire.AppendReplySet(e[0].set[:0], e[0].Set)
}

// asProblem returns the problem with which a node would report one of the client's errors.
func asProblem(err error) *api.Problem {
	why := strings.TrimPrefix(err.Error(), "rlstore: ")
	if r, ok := errors.AsType[*clientError](err); ok {
		why = r.Reason()
	}
	p, ok := errors.AsType[*api.Problem](err)
	switch {
	case errors.Is(err, ErrOutcomeUnknown):
		return api.NewProblem(api.OutcomeUnknown, "%s", why)
	case errors.Is(err, ErrUnavailable) && !(ok && p.Code == api.TooManyRequests):
		return api.NewProblem(api.NoLeader, "the cluster is unavailable: %s", why)
	case !ok:
		return api.NewProblem(api.Internal, "%s", why)
	}
	p = new(*p)
	p.Policies = nil // only the Go client can read them
	return adapter.BlameEdge(p)
}

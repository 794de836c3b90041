package proxy

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/httpapi"
	"github.com/rlstore/rlstore/internal/middleware"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/pipeline/batcher"
	"github.com/rlstore/rlstore/internal/pipeline/option"
)

// A charge is what one policy has decided about an exchange.
type charge struct {
	*middleware.Charge
	policy      httpapi.CheckedPolicy
	isAnonymous bool
}

// abort is for a request that the application won't answer. Policies that bill nobody still count the attempt, because
// they protect against floods and against requests that crash the application.
func (c charge) abort(ctx context.Context) {
	if c.policy.IsBilled || c.Decision.Receipt != "" {
		c.Abort(ctx)
	}
}

// charge implements [httpapi.Check.Charge] with the code of the Go middleware.
func (x *exchange) charge(p httpapi.CheckedPolicy) (httpapi.Charge, error) {
	rule := p.Rule
	rule.Proxies = 1 // X-Forwarded-For has only the visitor's address by now
	keyHeaders := keyHeadersOf(rule)
	for _, name := range keyHeaders {
		dropAliases(x.r.Header, name)
	}
	isPreflight := isBarePreflight(x.r, keyHeaders)
	if isPreflight { // it can't be free altogether, because many applications ignore the method
		rule.Key = append(slices.Clip(rule.Key), api.KeyAddress)
	}
	key, isAnonymous, err := httpapi.KeyOf(x.r, rule)
	if err != nil {
		return httpapi.Charge{}, err
	}
	ctx := context.WithoutCancel(x.r.Context()) // the check itself handles a hang-up
	decided, err := x.ask(ctx, p.Name, key, isAnonymous, isPreflight && p.IsBilled)
	if err == httpapi.ErrSkipPolicy {
		return httpapi.Charge{}, err
	}
	if err != nil {
		problem := adapter.RemoteOf(x.store.Client).AsProblem(err)
		x.store.Recorder.FailedWith(problem.Code)
		return httpapi.Charge{}, problem
	}
	c, d := charge{decided, p, isAnonymous}, &decided.Decision
	x.charges = append(x.charges, c)
	label := p.Name
	if known := adapter.RemoteOf(x.store.Client).KnownPolicy(d.Policy); known != nil {
		label = known.Policy // has a suffix only if the policy has an anonymous section
	}
	x.store.Recorder.Decided(label, d.Source, d.Allowed, d.Shadowed)
	result := httpapi.Charge{
		Allowed: d.Allowed, Limits: middleware.HeaderLimits(d), Revision: d.PolicyRevision,
		Abort: func() { c.abort(ctx) },
	}
	if !d.Allowed {
		result.RetryAfter = middleware.RetryAfter(d)
	}
	return result, nil
}

func keyHeadersOf(rule api.Check) (names []string) {
	for _, source := range rule.Key {
		if _, name, isHeader := strings.Cut(source, ":"); isHeader {
			names = append(names, name)
		}
	}
	return names
}

// permitIsOptional extends --fail-open to concurrency limits. The edge's other ports have to return a permit.
var permitIsOptional = option.Func(func(item *batcher.Item) { item.PermitIsOptional = true })

// ask takes a token, along with a permit if the key has a concurrency limit. The cached policy predicts that, unless it
// has just changed or the key has an override. If isFree is set, nobody is billed; see [exchange.waiveBill].
func (x *exchange) ask(ctx context.Context, policy, key string, isAnonymous, isFree bool) (*middleware.Charge, error) {
	request := middleware.Request{
		Taker: x.store.Client, Policy: policy, Key: key, Cost: 1, Outage: &x.outage, OnError: x.reportError,
	}
	if isAnonymous {
		request.Options = []client.TakeOption{client.Anonymous()}
		policy = api.Anonymous(policy)
	}
	known := adapter.RemoteOf(x.store.Client).KnownPolicy(policy)
	request.WantsPermit = known != nil && known.HasPermits()
	if isFree {
		if err := x.waiveBill(ctx, &request, known); err != nil {
			return nil, err
		}
	}
	request.Options = append(request.Options, permitIsOptional)
	c, err := request.Decide(ctx)
	if errors.Is(err, client.ErrPermitRequired) && !request.WantsPermit {
		request.WantsPermit = true
		return request.Decide(ctx)
	}
	return c, err
}

func (p *proxy) reportError(err error) {
	if !errors.Is(err, client.ErrPermitRequired) {
		p.storeLog.Do(func() { p.log.Error("cannot check a request", "error", err) })
	}
}

func (x *exchange) holdsPermit() bool { return slices.ContainsFunc(x.charges, charge.HasPermit) }

func (x *exchange) abortCharges() {
	for _, c := range x.charges {
		c.abort(x.r.Context())
	}
}

// settleCharges applies --proxy-refund and releases the permits, once. If the visitor hung up before the application
// responded, there is no status, so hanging up earns no refund.
func (x *exchange) settleCharges() {
	if x.isSettled {
		return
	}
	x.isSettled = true
	for _, c := range x.charges {
		c.Settle(x.r.Context(), x.source == fromApplication && x.refunds.cover(c.policy.Name, x.status))
	}
}

// settlingBody settles the charges before the last bytes of a response are sent, so that the visitor's next request
// finds the permit free.
type settlingBody struct {
	io.ReadCloser
	x *exchange
}

func (b settlingBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if err == io.EOF {
		b.x.settleCharges()
	}
	return n, err
}

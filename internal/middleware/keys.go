package middleware

import (
	"context"
	"errors"
	"reflect"
	"strings"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/pipeline/batcher"
	"github.com/rlstore/rlstore/internal/pipeline/option"
	"github.com/rlstore/rlstore/internal/util/clientip"
)

// These checks find keys that would charge the wrong caller, or expose a secret. Each fails only its own request.

// IsInternalProxy reports whether peer is a private or loopback address that has forwarded a request for another one.
func IsInternalProxy(peer string, forwardedFor []string) bool {
	hops := strings.Join(forwardedFor, ",")
	if hops == "" {
		return false
	}
	address := clientip.Parse(peer)
	for hop := range strings.SplitSeq(hops, ",") {
		if clientip.Parse(strings.TrimSpace(hop)) == address { // a real-IP middleware has replaced the peer
			return false
		}
	}
	return clientip.IsPrivate(address)
}

// IsSameMethod reports whether two functions are values of the same method, whatever their receivers. It tells our key
// functions from an application's own, which may call ours and do anything with the result.
func IsSameMethod(a, b any) bool { return reflect.ValueOf(a).Pointer() == reflect.ValueOf(b).Pointer() }

// Explainer is a [Taker] that can explain takes.
type Explainer interface {
	Explain(ctx context.Context, policy, key string, cost int64, opts ...client.TakeOption) (api.Explanation, error)
}

// Fallbacks stops a policy from billing an address in place of a customer whose key is missing, for example because
// the middleware runs before authentication. Only a node has the policy, so it decides.
type Fallbacks struct {
	verdicts sync.Map // policy name to verdict
}

const (
	checkTimeout = time.Second     // in an outage, a take from memory must not wait for the client's whole timeout
	recheckAfter = 5 * time.Second // a refusal may come from a node that hasn't applied the latest edit
)

// verdict is the result of checking one policy revision.
type verdict struct {
	revision uint64
	refusal  error
	expires  time.Time // zero if the revision has no bill for addresses
}

// check returns an error if an anonymous charge must be undone. If the node can't tell, the charge stays.
func (f *Fallbacks) check(ctx context.Context, c *Charge) error {
	r, own := &c.request, &c.Decision.State
	if len(own.Budgets) > 0 {
		own = &own.Budgets[0]
	}
	mayBeBilled := own.Source != api.SourceOpen && (c.Decision.Receipt != "" || c.permit != nil)
	isAddress := func() bool { return clientip.Parse(strings.TrimSuffix(r.Key, "/64")).IsValid() }
	explainer, canExplain := r.Taker.(Explainer)
	if !mayBeBilled || !canExplain || !isAddress() {
		return nil
	}
	cached, _ := f.verdicts.Load(r.Policy)
	v, ok := cached.(verdict)
	if !ok || v.revision != own.PolicyRevision {
		v = verdict{revision: own.PolicyRevision}
	} else if v.expires.IsZero() || time.Now().Before(v.expires) {
		return v.refusal
	}

	// Other requests share the verdict, so this request's sender must not be able to cancel the call.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), checkTimeout)
	defer cancel()
	asFallback := option.Func(func(item *batcher.Item) { item.IsFallback = true })
	explanation, err := explainer.Explain(ctx, r.Policy, r.Key, 1, client.Anonymous(), asFallback)
	v.expires = time.Now().Add(recheckAfter)
	if err == nil {
		v = verdict{revision: explanation.PolicyRevision}
	} else if isKeyRequired(err) {
		v.refusal = err
	}
	f.verdicts.Store(r.Policy, v)
	return v.refusal
}

func isKeyRequired(err error) bool {
	problem, ok := errors.AsType[*api.Problem](err)
	return ok && problem.Code == api.KeyRequired
}

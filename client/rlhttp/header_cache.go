package rlhttp

import (
	"context"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/middleware"
	"github.com/rlstore/rlstore/internal/util/limitheader"
)

const (
	explainTimeout = 500 * time.Millisecond // a request waits this long at most, because the headers are optional
	explainRetry   = 5 * time.Second
	headersTTL     = time.Minute // a new revision isn't enough, because the node that answered may have lagged
)

// headerCache remembers which headers each policy asks for. A decision doesn't say so, and an access token
// with the role take can't read a policy. But it can ask for an explanation.
type headerCache struct {
	byPolicy sync.Map // name to *policyHeaders
}

type policyHeaders struct {
	first sync.Once // all requests wait for the first answer; later, only the one that asks does

	mu       sync.Mutex
	revision uint64    // the newest that a request has asked about
	expires  time.Time // ask again after this
	style    limitheader.Style
}

// styleOf returns which headers a budget of d asks for. policy is that of the first. If the cluster doesn't
// answer, the last answer stays valid.
func (c *headerCache) styleOf(ctx context.Context, t Taker, policy string, d *client.Decision,
	budget int) limitheader.Style {
	e, ok := t.(middleware.Explainer)
	if !ok {
		return limitheader.NoXHeaders
	}
	if len(d.Budgets) > 0 { // the top may describe another policy
		d = &client.Decision{State: d.Budgets[budget]}
	}
	if budget > 0 {
		policy, _ = api.CutAnonymous(d.Policy)
	}
	entry, ok := c.byPolicy.Load(policy)
	if !ok {
		entry, _ = c.byPolicy.LoadOrStore(policy, new(policyHeaders))
	}
	p := entry.(*policyHeaders)
	if d.Source != api.SourceOpen && d.Source != api.SourceLocal { // don't wait for a cluster that is down
		p.first.Do(func() { p.refresh(ctx, e, policy, d) })
		p.refresh(ctx, e, policy, d)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.style
}

// refresh asks the cluster if the last answer is out of date, unless another request is already asking.
func (p *policyHeaders) refresh(ctx context.Context, e middleware.Explainer, policy string, d *client.Decision) {
	p.mu.Lock()
	due := d.PolicyRevision > p.revision || time.Now().After(p.expires)
	if due {
		p.revision, p.expires = d.PolicyRevision, time.Now().Add(explainRetry)
	}
	p.mu.Unlock()
	if !due {
		return
	}
	// Other requests need the answer, even if this one ends.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), explainTimeout)
	defer cancel()
	explanation, err := e.Explain(ctx, policy, d.Key, 1)
	p.mu.Lock()
	defer p.mu.Unlock()
	if err == nil && p.revision == d.PolicyRevision {
		p.style, p.expires = limitheader.StyleOf(explanation.Headers), time.Now().Add(headersTTL)
	}
}

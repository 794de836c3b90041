package httpapi

import (
	"context"
	"net"
	"sync"

	"github.com/rlstore/rlstore/access"
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
)

// caller is who sent a request, and what they may do.
type caller struct {
	route        *api.Route
	token        *api.Token        // nil if there is no valid token
	effective    *api.Token        // says what the caller may do: token, or rootToken if auth is off
	rejectReason string            // why auth rejects the request, or would if it were on; empty if it doesn't
	credential   catalogfsm.Caller // the token for the catalog's log, valid or not
	address      string            // IP address
	network      string            // see [api.ClientKey]
	change       change            // for the audit log; empty if the request changes nothing

	service       *service
	reservedBytes int    // bytes of memory
	endTurn       func() // does nothing before awaitTurn
}

// id returns who the caller is for quotas and /v1/top.
func (c *caller) id() api.Caller {
	if c.token != nil {
		return api.Caller{Token: c.token.Name}
	}
	return api.Caller{Address: c.network}
}

// host returns an address without its port.
func host(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		return host
	}
	return address
}

// reserve counts n more bytes of memory for the request, or returns an error if the caller has too many.
func (c *caller) reserve(n int) error {
	if !c.service.inFlight.take(c.id().Hash(), n) {
		c.service.Limiter.Rejected(c.id())
		return api.NewProblem(api.TooManyRequests, "your requests have used up your share of this node's memory; wait for some responses, or use another node")
	}
	c.reservedBytes += n
	return nil
}

// awaitTurn waits for the caller's turn. Call c.endTurn to end the turn.
func (c *caller) awaitTurn(ctx context.Context) error {
	end, err := c.service.turns.begin(ctx, c.id().Hash(), c.reservedBytes)
	if err != nil {
		c.service.Limiter.Rejected(c.id())
		return err
	}
	c.endTurn = sync.OnceFunc(end)
	return nil
}

// done ends the request.
func (c *caller) done() {
	c.endTurn()
	c.service.inFlight.giveBack(c.id().Hash(), c.reservedBytes)
}

type callerKey struct{}

// callerOf returns the caller of a request that [service.authorize] allowed.
func callerOf(ctx context.Context) *caller { return ctx.Value(callerKey{}).(*caller) }

// sees reports whether the caller may see a policy.
func (c *caller) sees(policy string) bool { return access.Sees(c.effective, policy) }

// seesAll reports whether the caller may see all policies.
func (c *caller) seesAll() bool { return len(c.effective.Namespaces) == 0 }

// checkPolicy returns a problem if the caller must not use a policy.
func (c *caller) checkPolicy(name string) *api.Problem {
	if c.token != nil && c.rejectReason == "" && !access.Sees(c.token, name) {
		c.rejectReason = "outside its namespaces"
		c.service.rejections.add(c)
	}
	return access.Policy(c.effective, name)
}

// restrict marks what the caller must not do in a batch, so that only those operations fail.
func (c *caller) restrict(b *api.Batch) {
	b.NoReset = !access.Has(c.effective, api.RoleWrite)
	for i := range b.Policies {
		b.Policies[i].Denied = c.checkPolicy(b.Policies[i].Name)
	}
}

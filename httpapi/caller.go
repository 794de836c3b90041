package httpapi

import (
	"context"
	"net"
	"net/http"
	"sync"

	"github.com/rlstore/rlstore/access"
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
)

// caller describes a request's sender, their permissions, and the resources that the request holds.
type caller struct {
	route        *api.Route
	token        *api.Token        // nil if there is no valid token
	permissions  *api.Token        // token, or rootToken if auth is off
	rejectReason string            // why auth rejects the request, or would if it were on; empty if it doesn't
	credential   catalogfsm.Caller // the token for the catalog's log, valid or not
	address      string            // IP address
	network      string            // see [api.ClientKey]
	change       change            // for the audit log; empty if the request changes nothing
	noForward    bool              // see [forwardingDisabled]

	service       *Service
	reservedBytes int    // of service.inFlight
	endTurn       func() // does nothing before admit
}

// id identifies the caller for quotas and /v1/top.
func (c *caller) id() api.Caller {
	if c.token != nil {
		return api.Caller{Token: c.token.Name}
	}
	return api.Caller{Address: c.network}
}

func stripPort(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		return host
	}
	return address
}

// reserve charges n more bytes to the caller's memory quota, or fails if it is used up.
func (c *caller) reserve(n int) error {
	if !c.service.inFlight.take(c.id().Hash(), n) {
		c.service.Limiter.CountRejected(c.id())
		return api.NewProblem(api.TooManyRequests,
			"your requests have used up your share of this node's memory; wait for some responses, or use another node")
	}
	c.reservedBytes += n
	return nil
}

// admit prepares a request to run a batch: it sets c.noForward and waits for the caller's turn.
func (c *caller) admit(r *http.Request) (err error) {
	if c.noForward, err = forwardingDisabled(r); err != nil {
		return err
	}
	end, err := c.service.turns.begin(r.Context(), c.id().Hash(), c.reservedBytes)
	if err != nil {
		c.service.Limiter.CountRejected(c.id())
		return err
	}
	c.endTurn = sync.OnceFunc(end)
	return nil
}

// done releases the request's turn and memory.
func (c *caller) done() {
	c.endTurn()
	c.service.inFlight.giveBack(c.id().Hash(), c.reservedBytes)
}

type callerKey struct{}

// callerOf returns the caller of a request that [Service.authorize] allowed.
func callerOf(ctx context.Context) *caller { return ctx.Value(callerKey{}).(*caller) }

// canSee reports whether the caller may see a policy.
func (c *caller) canSee(policy string) bool { return access.Sees(c.permissions, policy) }

// canSeeAll reports whether the caller may see all policies.
func (c *caller) canSeeAll() bool { return len(c.permissions.Namespaces) == 0 }

// checkPolicy returns a problem if the caller must not use a policy.
func (c *caller) checkPolicy(name string) *api.Problem {
	if c.token != nil && c.rejectReason == "" && !access.Sees(c.token, name) {
		c.rejectReason = "outside its namespaces"
		c.service.rejections.add(c)
	}
	return access.CheckPolicy(c.permissions, name)
}

// restrict marks the forbidden operations of a batch, so that only those fail.
func (c *caller) restrict(b *api.Batch) {
	b.NoReset = !access.Has(c.permissions, api.RoleWrite)
	for i := range b.Policies {
		b.Policies[i].Denied = c.checkPolicy(b.Policies[i].Name)
	}
}

package invariants

import "github.com/rlstore/rlstore/api"

// ban is a way to ban all customers.
type ban struct {
	keys []string
	ttl  []any // the field, if it has one
}

// drawBan may return one that expires as soon as time passes.
func (s *seller) drawBan() ban {
	return ban{
		keys: pick(s, []string{"*"}, []string{"{t}*"}, []string{"{t}a", resettable}),
		ttl:  pick(s, nil, []any{"ttl", "1s"}, []any{"ttl", "30m"}),
	}
}

// impose bans the customers of a policy until lift is called.
func (s *seller) impose(b ban, policy string) (lift func()) {
	for _, key := range b.keys {
		s.account(policy, key).override(append(b.ttl, "action", "ban")...)
	}
	return func() {
		for _, key := range b.keys {
			s.account(policy, key).liftBan()
		}
	}
}

// underBan makes a step while all customers are banned.
func (s *seller) underBan(b ban, do func(*seller)) {
	for _, c := range s.customers {
		if c.Key == resettable { // once for each policy
			defer s.impose(b, c.Policy)()
		}
	}
	do(s)
}

// passThrough puts a key under a ban or a temporary action for one take.
func (s *seller) passThrough(c *customer, action string, b ban) {
	switch action {
	case c.kind: // it would replace that one
		return
	case "ban":
		defer s.impose(b, c.Policy)()
	default:
		c.override("action", action, "ttl", "1h")
		defer c.removeOverride()
	}
	if action == "allow" || c.product.enforcement != "enforce" {
		c.decide(5)
		return
	}
	reservation := call[api.ReservationResponse](s.store, "POST /v1/reservations", c.request("ttl", "1m"))
	if reservation.Allowed || c.decide(1, "priority", true, "max_wait_ms", window.Milliseconds()).Allowed {
		s.violate(servedInvariant, "%s was served under %s", c, action)
	}
}

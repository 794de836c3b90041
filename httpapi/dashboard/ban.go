package dashboard

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/overrides"
	"github.com/rlstore/rlstore/internal/policy/warnings"
	"github.com/rlstore/rlstore/internal/text/human"
)

// banKey bans a key, or its [bucket.MissedCallers]. It returns what the page should report, and the earlier ban if that
// was a policy file's.
func banKey(req *pageRequest, policy, key string) (done string, replaced []api.Override, err error) {
	ban := api.Override{Key: key, Action: api.ActionBan, Reason: req.FormValue("reason")}
	p, err := req.policy(policy)
	if err != nil {
		return "", nil, err
	}
	done = "ban"
	if network := missedCallers(p.Check, key); network != "" {
		ban.Key = ""
		ban.Network = network
		done = "ban-network"
	}
	if text := req.pasted("duration"); text != "" {
		d, err := human.Duration(text)
		if err != nil || d <= 0 { // a ttl of 0 would never end
			return "", nil, fieldError(api.InvalidRequest, "duration",
				"%.40q is not a duration; use one such as 12h or 30d, or leave it empty to ban the key until you lift the ban", text)
		}
		ban.TTL = api.Duration(d)
	}
	stored, err := putOverride(req, policy, ban)
	if err == nil && overrides.KeptLongerBan(&ban, &stored) {
		return "longer-ban", stored.Replaced, nil
	}
	return done, stored.Replaced, err
}

// missedCallers returns the network that the visitor probably means, if the key is no caller's: an IPv6 address, a
// network of several callers, or another spelling such as ::ffff:192.0.2.1. Otherwise, it returns "". A ban of that
// network also covers the key itself.
func missedCallers(check *api.Check, key string) string {
	network, differs := overrides.MeantNetwork(check, key)
	callerKey := network.String()
	if network.IsSingleIP() {
		callerKey = network.Addr().String()
	}
	if differs || network.IsValid() && key != callerKey {
		return network.String()
	}
	return ""
}

// MissedCallers is [missedCallers] for the bucket's key.
func (b *bucket) MissedCallers() string { return missedCallers(b.Check, b.Key) }

// MissedRequests says which requests from the key's address a ban would not reach, or returns "".
func (b *bucket) MissedRequests() string {
	if missed, ok := warnings.MissedRequests(b.Check, &api.Override{Key: b.Key, Action: api.ActionBan}); ok {
		return missed.String()
	}
	return ""
}

// liftBan lifts the ban that the form names, so that a page that is out of date can't lift a wider one than it shows. Without a
// name, that is the key's own.
func liftBan(req *pageRequest, policy, key string) (done string, err error) {
	query := url.Values{"action": {api.ActionBan}, "reason": {req.FormValue("reason")}}
	switch network, pattern := req.FormValue("network"), req.FormValue("pattern"); {
	case network != "":
		query.Set("network", network)
	case pattern != "":
		query.Set("key", pattern)
	default:
		query.Set("key", key)
	}
	id := api.OverrideID{Key: query.Get("key"), Network: query.Get("network"), Action: api.ActionBan}
	x, err := explainKey(req, policy, cmp.Or(id.Key, id.Network))
	if err == nil && !slices.ContainsFunc(x.Bans, func(ban api.Override) bool { return ban.ID() == id }) {
		return "not-banned", nil
	}
	path, err := overridesPath(policy)
	if err == nil {
		_, err = req.send(http.MethodDelete, path+"?"+query.Encode(), nil)
	}
	return "lift", err
}

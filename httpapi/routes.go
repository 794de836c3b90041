package httpapi

import (
	"net/http"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/access"
	"github.com/rlstore/rlstore/internal/wire"
)

// Route is one method and path of the HTTP API.
type Route struct {
	Name    string
	Method  string
	Path    string   // gorilla/mux template
	Role    api.Role // the role that a token needs
	Scope   access.Scope
	handler handler
}

// handler is like [http.HandlerFunc], but returns an error instead of writing it.
type handler func(s *Service, w http.ResponseWriter, r *request) error

// PolicyName matches a policy name in a path, with or without a namespace.
const PolicyName = `{name:[^/]+(?:/[^/]+)?}`

const (
	policyPath  = "/v1/policies/" + PolicyName
	namespaced  = access.Namespaced
	clusterWide = access.ClusterWide
)

// Routes lists all routes.
var Routes = slices.Concat(boundedRoutes, unboundedRoutes)

// boundedRoutes are the routes whose requests have a deadline and count against the caller's memory quota.
var boundedRoutes = []Route{
	{"take", "POST", "/v1/take", api.RoleTake, namespaced, operate(wire.Take)},
	{"take-batch", "POST", "/v1/take/batch", api.RoleTake, namespaced, (*Service).takeBatch},
	{"peek", "POST", "/v1/peek", api.RoleTakeOrRead, namespaced, operate(wire.Peek)},
	{"refund", "POST", "/v1/refund", api.RoleTake, namespaced, operate(wire.Refund)},
	{"reset", "POST", "/v1/reset", api.RoleWrite, namespaced, operate(wire.Reset)},
	{"explain", "POST", "/v1/explain", api.RoleTakeOrRead, namespaced, (*Service).explain},
	{"reserve", "POST", "/v1/reservations", api.RoleTake, namespaced, operate(wire.Reserve)},
	{"reservation-commit", "POST", "/v1/reservations/{id}/commit", api.RoleTake, namespaced, operate(wire.CommitReservation)},
	{"reservation-cancel", "POST", "/v1/reservations/{id}/cancel", api.RoleTake, namespaced, operate(wire.CancelReservation)},
	{"reservation-renew", "POST", "/v1/reservations/{id}/renew", api.RoleTake, namespaced, operate(wire.RenewReservation)},
	{"acquire", "POST", "/v1/permits", api.RoleTake, namespaced, operate(wire.Acquire)},
	{"permit-renew", "POST", "/v1/permits/{id}/renew", api.RoleTake, namespaced, operate(wire.RenewPermit)},
	{"permit-release", "POST", "/v1/permits/{id}/release", api.RoleTake, namespaced, operate(wire.ReleasePermit)},

	{"policy-list", "GET", "/v1/policies", api.RoleRead, namespaced, (*Service).listPolicies},
	{"policy-post", "POST", "/v1/policies", api.RoleWrite, namespaced, edit(putPolicyCommand)},
	// These come before the policy routes below, whose pattern would also match these paths.
	{"override-list", "GET", policyPath + "/overrides", api.RoleRead, namespaced, (*Service).listOverrides},
	{"override-put", "PUT", policyPath + "/overrides", api.RoleWrite, namespaced, edit(putOverrideCommand)},
	{"override-delete", "DELETE", policyPath + "/overrides", api.RoleWrite, namespaced, edit(deleteOverrideCommand)},
	{"policy-revisions", "GET", policyPath + "/revisions", api.RoleRead, namespaced, (*Service).getRevisions},
	{"policy-revert", "POST", policyPath + "/revert", api.RoleWrite, namespaced, edit(revertCommand)},
	{"policy-get", "GET", policyPath, api.RoleRead, namespaced, (*Service).getPolicy},
	{"policy-put", "PUT", policyPath, api.RoleWrite, namespaced, edit(putPolicyCommand)},
	{"policy-delete", "DELETE", policyPath, api.RoleWrite, namespaced, edit(deletePolicyCommand)},

	{"cluster", "GET", "/v1/cluster", api.RoleTakeOrRead, namespaced, (*Service).cluster},
	{"enforcement-get", "GET", "/v1/cluster/enforcement", api.RoleRead, clusterWide, (*Service).getEnforcement},
	{"enforcement-put", "PUT", "/v1/cluster/enforcement", api.RoleAdmin, clusterWide, edit(setEnforcementCommand)},
	{"settings-get", "GET", "/v1/cluster/settings", api.RoleRead, clusterWide, (*Service).getSettings},
	{"settings-put", "PUT", "/v1/cluster/settings", api.RoleAdmin, clusterWide, (*Service).putSettings},
	{"member-add", "POST", "/v1/cluster/members", api.RoleAdmin, clusterWide, (*Service).addMember},
	{"member-remove", "DELETE", "/v1/cluster/members/{id}", api.RoleAdmin, clusterWide, changeMember(Members.RemoveMember)},
	{"member-replace", "POST", "/v1/cluster/members/{id}/replace", api.RoleAdmin, clusterWide, changeMember(Members.ReplaceMember)},
	{"finalize-upgrade", "POST", "/v1/cluster/finalize-upgrade", api.RoleAdmin, clusterWide, (*Service).finalizeUpgrade},
	{"leader-transfer", "POST", "/v1/cluster/shards/{id}/transfer", api.RoleAdmin, clusterWide, (*Service).transferLeader},
	{"node-drain", "POST", "/v1/node/drain", api.RoleAdmin, clusterWide, (*Service).drainNode},

	{"token-list", "GET", "/v1/tokens", api.RoleAdmin, clusterWide, (*Service).listTokens},
	{"token-create", "POST", "/v1/tokens", api.RoleAdmin, clusterWide, (*Service).createToken},
	{"token-revoke", "DELETE", "/v1/tokens/{name}", api.RoleAdmin, clusterWide, (*Service).revokeToken},
	{"auth-get", "GET", "/v1/auth", api.RoleRead, clusterWide, (*Service).getAuth},
	{"auth-put", "PUT", "/v1/auth", api.RoleAdmin, clusterWide, (*Service).putAuth},

	{"top", "GET", "/v1/top", api.RoleRead, namespaced, (*Service).top},
	{"traffic", "GET", "/v1/traffic", api.RoleRead, namespaced, (*Service).traffic},
	{"denials", "GET", "/v1/denials", api.RoleRead, namespaced, (*Service).denials},
}

// unboundedRoutes are the others. Probes must work under overload, and streams have no deadline.
var unboundedRoutes = []Route{
	{"snapshot-save", "GET", "/v1/snapshot", api.RoleAdmin, clusterWide, (*Service).saveSnapshot},
	{"snapshot-restore", "PUT", "/v1/snapshot", api.RoleAdmin, clusterWide, (*Service).restoreSnapshot},
	{"events", "GET", "/v1/events", api.RoleRead, namespaced, (*Service).events},
	{"livez", "GET", "/livez", api.RoleNone, clusterWide, (*Service).livez},
	{"readyz", "GET", "/readyz", api.RoleNone, clusterWide, (*Service).readyz},
	{"metrics", "GET", "/metrics", api.RoleMetrics, namespaced, (*Service).serveMetrics},
	{"version", "GET", "/v1/version", api.RoleNone, clusterWide, (*Service).version},
	{"openapi", "GET", "/openapi.yaml", api.RoleTakeOrRead, namespaced, (*Service).openAPI},
}

// Queries lists the query parameters of each route, by the route's name. Unlisted routes have none.
var Queries = map[string][]string{
	"take":             {"deny_status"},
	"peek":             {"consistency"},
	"reserve":          {"deny_status"},
	"acquire":          {"deny_status"},
	"policy-post":      {"reason"},
	"policy-put":       {"reason"},
	"policy-revert":    {"reason"},
	"override-list":    {"after", "limit"},
	"override-delete":  {"key", "reason"},
	"enforcement-put":  {"reason"},
	"snapshot-restore": {"force"},
	"top":              {"by", "n", "node"},
	"traffic":          {"policy"},
	"denials":          {"key", "policy", "since", "until", "limit"},
	"events":           {"follow", "past"},
	"livez":            {"verbose"},
	"readyz":           {"verbose"},
}

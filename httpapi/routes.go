package httpapi

import (
	"net/http"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/access"
	"github.com/rlstore/rlstore/internal/wire"
)

// Route is one method and path of the HTTP API.
type Route struct {
	Name    string
	Method  string
	Path    string   // may contain {id} or {name}
	Query   []string // the names of its query parameters
	Role    api.Role // the role that an access token needs
	Scope   access.Scope
	handler handler
}

// handler is like [http.HandlerFunc], but returns an error instead of writing it.
type handler func(s *Service, w http.ResponseWriter, r *request) error

// route returns a route for a pattern such as "GET /v1/top?by&n".
func route(name, pattern string, role api.Role, scope access.Scope, h handler) Route {
	words := strings.FieldsFunc(pattern, func(c rune) bool { return c == ' ' || c == '?' || c == '&' })
	return Route{Name: name, Method: words[0], Path: words[1], Query: words[2:], Role: role, Scope: scope, handler: h}
}

// Short names for the tables below.
const (
	public, take, takeOrRead = api.RoleNone, api.RoleTake, api.RoleTakeOrRead
	read, write, admin       = api.RoleRead, api.RoleWrite, api.RoleAdmin
	namespaced, clusterWide  = access.Namespaced, access.ClusterWide
)

// Routes lists all routes.
var Routes = slices.Concat(boundedRoutes, unboundedRoutes)

// boundedRoutes are the routes whose requests have a deadline and count against the caller's memory quota.
// The router tries them in order, so the busiest come first.
var boundedRoutes = []Route{
	route("take", "POST /v1/take?deny_status", take, namespaced, serveOp(wire.Take)),
	route("take-batch", "POST /v1/take/batch", take, namespaced, (*Service).takeBatch),
	route("peek", "POST /v1/peek?consistency", takeOrRead, namespaced, serveOp(wire.Peek)),
	route("refund", "POST /v1/refund", take, namespaced, serveOp(wire.Refund)),
	route("reset", "POST /v1/reset", write, namespaced, serveOp(wire.Reset)),
	route("explain", "POST /v1/explain", takeOrRead, namespaced, (*Service).explain),
	route("reserve", "POST /v1/reservations?deny_status", take, namespaced, serveOp(wire.Reserve)),
	route("reservation-commit", "POST /v1/reservations/{id}/commit", take, namespaced, serveOp(wire.CommitReservation)),
	route("reservation-cancel", "POST /v1/reservations/{id}/cancel", take, namespaced, serveOp(wire.CancelReservation)),
	route("reservation-renew", "POST /v1/reservations/{id}/renew", take, namespaced, serveOp(wire.RenewReservation)),
	route("acquire", "POST /v1/permits?deny_status", take, namespaced, serveOp(wire.Acquire)),
	route("permit-renew", "POST /v1/permits/{id}/renew", take, namespaced, serveOp(wire.RenewPermit)),
	route("permit-release", "POST /v1/permits/{id}/release", take, namespaced, serveOp(wire.ReleasePermit)),

	route("policy-list", "GET /v1/policies", read, namespaced, (*Service).listPolicies),
	route("policy-post", "POST /v1/policies?reason", write, namespaced, (*Service).putPolicy),
	// These come before the policy routes below, whose pattern would also match these paths.
	route("override-list", "GET /v1/policies/{name}/overrides?after&limit", read, namespaced, (*Service).listOverrides),
	route("override-put", "PUT /v1/policies/{name}/overrides", write, namespaced, serveEdit((*Service).putOverride)),
	route("override-delete", "DELETE /v1/policies/{name}/overrides?key&reason", write, namespaced,
		serveEdit((*Service).deleteOverride)),
	route("policy-revisions", "GET /v1/policies/{name}/revisions", read, namespaced, (*Service).getRevisions),
	route("policy-revert", "POST /v1/policies/{name}/revert?reason", write, namespaced,
		serveEdit((*Service).revertPolicy)),
	route("policy-get", "GET /v1/policies/{name}", read, namespaced, (*Service).getPolicy),
	route("policy-put", "PUT /v1/policies/{name}?reason", write, namespaced, (*Service).putPolicy),
	route("policy-delete", "DELETE /v1/policies/{name}?reason", write, namespaced, serveEdit((*Service).deletePolicy)),

	route("cluster", "GET /v1/cluster", takeOrRead, namespaced, (*Service).cluster),
	route("enforcement-get", "GET /v1/cluster/enforcement", read, clusterWide, (*Service).getEnforcement),
	route("enforcement-put", "PUT /v1/cluster/enforcement?reason", admin, clusterWide, (*Service).putEnforcement),
	route("settings-get", "GET /v1/cluster/settings", read, clusterWide, (*Service).getSettings),
	route("settings-put", "PUT /v1/cluster/settings", admin, clusterWide, (*Service).putSettings),
	route("member-add", "POST /v1/cluster/members", admin, clusterWide, (*Service).addMember),
	route("member-remove", "DELETE /v1/cluster/members/{id}", admin, clusterWide, (*Service).removeMember),
	route("member-replace", "POST /v1/cluster/members/{id}/replace", admin, clusterWide, (*Service).replaceMember),
	route("finalize-upgrade", "POST /v1/cluster/finalize-upgrade", admin, clusterWide, (*Service).finalizeUpgrade),
	route("leader-transfer", "POST /v1/cluster/shards/{id}/transfer", admin, clusterWide, (*Service).transferLeader),
	route("node-drain", "POST /v1/node/drain", admin, clusterWide, (*Service).drainNode),

	route("token-list", "GET /v1/tokens", admin, clusterWide, (*Service).listTokens),
	route("token-create", "POST /v1/tokens", admin, clusterWide, (*Service).createToken),
	route("token-revoke", "DELETE /v1/tokens/{name}", admin, clusterWide, (*Service).revokeToken),
	route("auth-get", "GET /v1/auth", read, clusterWide, (*Service).getAuth),
	route("auth-put", "PUT /v1/auth", admin, clusterWide, (*Service).putAuth),

	route("top", "GET /v1/top?by&n&node", read, namespaced, (*Service).top),
	route("traffic", "GET /v1/traffic?policy", read, namespaced, (*Service).traffic),
	route("denials", "GET /v1/denials?key&policy&since&until&limit", read, namespaced, (*Service).denials),
}

// unboundedRoutes are the others. Probes must work under overload, and streams have no deadline.
var unboundedRoutes = []Route{
	route("snapshot-save", "GET /v1/snapshot", admin, clusterWide, (*Service).saveBackup),
	route("snapshot-restore", "PUT /v1/snapshot?force&reason", admin, clusterWide, (*Service).restoreBackup),
	route("events", "GET /v1/events?follow&past", read, namespaced, (*Service).events),
	route("livez", "GET /livez?verbose", public, clusterWide, (*Service).livez),
	route("readyz", "GET /readyz?verbose", public, clusterWide, (*Service).readyz),
	route("metrics", "GET /metrics", api.RoleMetrics, namespaced, (*Service).serveMetrics),
	route("version", "GET /v1/version", public, clusterWide, (*Service).version),
	route("openapi", "GET /openapi.yaml", takeOrRead, namespaced, (*Service).openAPI),
}

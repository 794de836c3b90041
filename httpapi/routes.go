package httpapi

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/access"
)

// Route is one method and path of the HTTP API.
type Route struct {
	Name   string
	Method string
	Path   string   // gorilla/mux template
	Role   api.Role // the role that a token needs
	Scope  access.Scope
}

// PolicyName matches a policy name in a path, with or without a namespace.
const PolicyName = `{name:[^/]+(?:/[^/]+)?}`

// Routes lists all routes.
var Routes = []Route{
	{"take", "POST", "/v1/take", api.RoleTake, access.Namespaced},
	{"take-batch", "POST", "/v1/take/batch", api.RoleTake, access.Namespaced},
	{"peek", "POST", "/v1/peek", api.RoleTakeOrRead, access.Namespaced},
	{"refund", "POST", "/v1/refund", api.RoleTake, access.Namespaced},
	{"reset", "POST", "/v1/reset", api.RoleWrite, access.Namespaced},
	{"explain", "POST", "/v1/explain", api.RoleTakeOrRead, access.Namespaced},
	{"reserve", "POST", "/v1/reservations", api.RoleTake, access.Namespaced},
	{"reservation-commit", "POST", "/v1/reservations/{id}/commit", api.RoleTake, access.Namespaced},
	{"reservation-cancel", "POST", "/v1/reservations/{id}/cancel", api.RoleTake, access.Namespaced},
	{"reservation-renew", "POST", "/v1/reservations/{id}/renew", api.RoleTake, access.Namespaced},
	{"acquire", "POST", "/v1/permits", api.RoleTake, access.Namespaced},
	{"permit-renew", "POST", "/v1/permits/{id}/renew", api.RoleTake, access.Namespaced},
	{"permit-release", "POST", "/v1/permits/{id}/release", api.RoleTake, access.Namespaced},
	{"policy-list", "GET", "/v1/policies", api.RoleRead, access.Namespaced},
	{"policy-post", "POST", "/v1/policies", api.RoleWrite, access.Namespaced},
	// These come before the policy routes below, whose pattern would also match these paths.
	{"override-list", "GET", "/v1/policies/" + PolicyName + "/overrides", api.RoleRead, access.Namespaced},
	{"override-put", "PUT", "/v1/policies/" + PolicyName + "/overrides", api.RoleWrite, access.Namespaced},
	{"override-delete", "DELETE", "/v1/policies/" + PolicyName + "/overrides", api.RoleWrite, access.Namespaced},
	{"policy-revisions", "GET", "/v1/policies/" + PolicyName + "/revisions", api.RoleRead, access.Namespaced},
	{"policy-revert", "POST", "/v1/policies/" + PolicyName + "/revert", api.RoleWrite, access.Namespaced},
	{"policy-get", "GET", "/v1/policies/" + PolicyName, api.RoleRead, access.Namespaced},
	{"policy-put", "PUT", "/v1/policies/" + PolicyName, api.RoleWrite, access.Namespaced},
	{"policy-delete", "DELETE", "/v1/policies/" + PolicyName, api.RoleWrite, access.Namespaced},
	{"cluster", "GET", "/v1/cluster", api.RoleTakeOrRead, access.Namespaced},
	{"enforcement-get", "GET", "/v1/cluster/enforcement", api.RoleRead, access.ClusterWide},
	{"enforcement-put", "PUT", "/v1/cluster/enforcement", api.RoleAdmin, access.ClusterWide},
	{"settings-get", "GET", "/v1/cluster/settings", api.RoleRead, access.ClusterWide},
	{"settings-put", "PUT", "/v1/cluster/settings", api.RoleAdmin, access.ClusterWide},
	{"member-add", "POST", "/v1/cluster/members", api.RoleAdmin, access.ClusterWide},
	{"member-remove", "DELETE", "/v1/cluster/members/{id}", api.RoleAdmin, access.ClusterWide},
	{"member-replace", "POST", "/v1/cluster/members/{id}/replace", api.RoleAdmin, access.ClusterWide},
	{"finalize-upgrade", "POST", "/v1/cluster/finalize-upgrade", api.RoleAdmin, access.ClusterWide},
	{"leader-transfer", "POST", "/v1/cluster/shards/{id}/transfer", api.RoleAdmin, access.ClusterWide},
	{"node-drain", "POST", "/v1/node/drain", api.RoleAdmin, access.ClusterWide},
	{"snapshot-save", "GET", "/v1/snapshot", api.RoleAdmin, access.ClusterWide},
	{"snapshot-restore", "PUT", "/v1/snapshot", api.RoleAdmin, access.ClusterWide},
	{"token-list", "GET", "/v1/tokens", api.RoleAdmin, access.ClusterWide},
	{"token-create", "POST", "/v1/tokens", api.RoleAdmin, access.ClusterWide},
	{"token-revoke", "DELETE", "/v1/tokens/{name}", api.RoleAdmin, access.ClusterWide},
	{"auth-get", "GET", "/v1/auth", api.RoleRead, access.ClusterWide},
	{"auth-put", "PUT", "/v1/auth", api.RoleAdmin, access.ClusterWide},
	{"top", "GET", "/v1/top", api.RoleRead, access.Namespaced},
	{"traffic", "GET", "/v1/traffic", api.RoleRead, access.Namespaced},
	{"denials", "GET", "/v1/denials", api.RoleRead, access.Namespaced},
	{"events", "GET", "/v1/events", api.RoleRead, access.Namespaced},
	{"livez", "GET", "/livez", api.RoleNone, access.ClusterWide},
	{"readyz", "GET", "/readyz", api.RoleNone, access.ClusterWide},
	{"metrics", "GET", "/metrics", api.RoleMetrics, access.Namespaced},
	{"version", "GET", "/v1/version", api.RoleNone, access.ClusterWide},
	{"openapi", "GET", "/openapi.yaml", api.RoleTakeOrRead, access.Namespaced},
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

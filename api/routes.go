package api

// Route is one method and path of the HTTP API.
type Route struct {
	Name   string
	Method string
	Path   string // gorilla/mux template
	Role   Role   // the role that a token needs
	// Tenants means that tokens with namespaces can use the route, too. Its handler must then hide policies
	// outside those namespaces.
	Tenants bool
}

// Values of [Route.Tenants].
const (
	tenants     = true
	clusterWide = false
)

// Media types.
const (
	MediaJSON    = "application/json"
	MediaYAML    = "application/yaml"
	MediaProblem = "application/problem+json"
	MediaEvents  = "text/event-stream"
	MediaBatch   = "application/vnd.rlstore.batch"
)

// Headers.
const (
	HeaderRequestID = "X-Request-Id"
	HeaderForward   = "X-Rlstore-Forward"  // "never" makes a node answer not-leader instead of forwarding
	HeaderAuthor    = "X-Rlstore-Author"   // who edits a policy, for its history; not verified
	HeaderTimeout   = "X-Rlstore-Timeout"  // how long the caller waits, such as "1500ms"; the node responds in time
	HeaderSlotMap   = "X-Rlstore-Slot-Map" // slot map version, in all binary responses
	HeaderTrace     = "Traceparent"        // W3C Trace Context
	HeaderTraces    = "X-Rlstore-Traces"   // more traceparents of a batch, separated by commas
)

// MaxTraces is how many traces one request can be part of.
const MaxTraces = 128

// PolicyName matches a policy name in a path, with or without a namespace.
const PolicyName = `{name:[^/]+(?:/[^/]+)?}`

// Routes lists all routes.
var Routes = []Route{
	{"take", "POST", "/v1/take", RoleTake, tenants},
	{"take-batch", "POST", "/v1/take/batch", RoleTake, tenants},
	{"peek", "POST", "/v1/peek", RoleTakeOrRead, tenants},
	{"refund", "POST", "/v1/refund", RoleTake, tenants},
	{"reset", "POST", "/v1/reset", RoleWrite, tenants},
	{"explain", "POST", "/v1/explain", RoleTakeOrRead, tenants},
	{"reserve", "POST", "/v1/reservations", RoleTake, tenants},
	{"reservation-commit", "POST", "/v1/reservations/{id}/commit", RoleTake, tenants},
	{"reservation-cancel", "POST", "/v1/reservations/{id}/cancel", RoleTake, tenants},
	{"reservation-renew", "POST", "/v1/reservations/{id}/renew", RoleTake, tenants},
	{"acquire", "POST", "/v1/permits", RoleTake, tenants},
	{"permit-renew", "POST", "/v1/permits/{id}/renew", RoleTake, tenants},
	{"permit-release", "POST", "/v1/permits/{id}/release", RoleTake, tenants},
	{"policy-list", "GET", "/v1/policies", RoleRead, tenants},
	{"policy-post", "POST", "/v1/policies", RoleWrite, tenants},
	// These come before the policy routes below, whose pattern would also match these paths.
	{"override-list", "GET", "/v1/policies/" + PolicyName + "/overrides", RoleRead, tenants},
	{"override-put", "PUT", "/v1/policies/" + PolicyName + "/overrides", RoleWrite, tenants},
	{"override-delete", "DELETE", "/v1/policies/" + PolicyName + "/overrides", RoleWrite, tenants},
	{"policy-revisions", "GET", "/v1/policies/" + PolicyName + "/revisions", RoleRead, tenants},
	{"policy-revert", "POST", "/v1/policies/" + PolicyName + "/revert", RoleWrite, tenants},
	{"policy-get", "GET", "/v1/policies/" + PolicyName, RoleRead, tenants},
	{"policy-put", "PUT", "/v1/policies/" + PolicyName, RoleWrite, tenants},
	{"policy-delete", "DELETE", "/v1/policies/" + PolicyName, RoleWrite, tenants},
	{"cluster", "GET", "/v1/cluster", RoleTakeOrRead, tenants},
	{"enforcement-get", "GET", "/v1/cluster/enforcement", RoleRead, clusterWide},
	{"enforcement-put", "PUT", "/v1/cluster/enforcement", RoleAdmin, clusterWide},
	{"settings-get", "GET", "/v1/cluster/settings", RoleRead, clusterWide},
	{"settings-put", "PUT", "/v1/cluster/settings", RoleAdmin, clusterWide},
	{"member-add", "POST", "/v1/cluster/members", RoleAdmin, clusterWide},
	{"member-remove", "DELETE", "/v1/cluster/members/{id}", RoleAdmin, clusterWide},
	{"member-replace", "POST", "/v1/cluster/members/{id}/replace", RoleAdmin, clusterWide},
	{"finalize-upgrade", "POST", "/v1/cluster/finalize-upgrade", RoleAdmin, clusterWide},
	{"leader-transfer", "POST", "/v1/cluster/shards/{id}/transfer", RoleAdmin, clusterWide},
	{"node-drain", "POST", "/v1/node/drain", RoleAdmin, clusterWide},
	{"snapshot-save", "GET", "/v1/snapshot", RoleAdmin, clusterWide},
	{"snapshot-restore", "PUT", "/v1/snapshot", RoleAdmin, clusterWide},
	{"token-list", "GET", "/v1/tokens", RoleAdmin, clusterWide},
	{"token-create", "POST", "/v1/tokens", RoleAdmin, clusterWide},
	{"token-revoke", "DELETE", "/v1/tokens/{name}", RoleAdmin, clusterWide},
	{"auth-get", "GET", "/v1/auth", RoleRead, clusterWide},
	{"auth-put", "PUT", "/v1/auth", RoleAdmin, clusterWide},
	{"top", "GET", "/v1/top", RoleRead, tenants},
	{"traffic", "GET", "/v1/traffic", RoleRead, tenants},
	{"denials", "GET", "/v1/denials", RoleRead, tenants},
	{"events", "GET", "/v1/events", RoleRead, tenants},
	{"livez", "GET", "/livez", RoleNone, clusterWide},
	{"readyz", "GET", "/readyz", RoleNone, clusterWide},
	{"metrics", "GET", "/metrics", RoleMetrics, tenants},
	{"version", "GET", "/v1/version", RoleNone, clusterWide},
	{"openapi", "GET", "/openapi.yaml", RoleTakeOrRead, tenants},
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

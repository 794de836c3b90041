package api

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
	HeaderForward   = "X-Rlstore-Forward"     // "never" makes a node answer not-leader instead of forwarding
	HeaderAuthor    = "X-Rlstore-Author"      // who edits a policy, for its history; not verified
	HeaderScope     = "X-Rlstore-Match-Scope" // "overrides" makes If-Match ignore changes to other overrides
	HeaderTimeout   = "X-Rlstore-Timeout"     // how long the caller waits, such as "1500ms"; the node responds in time
	HeaderSlotMap   = "X-Rlstore-Slot-Map"    // slot map version, in all binary responses
	HeaderToken     = "X-Rlstore-Token"       // a proxy's access token, for /v1/check
	HeaderHeaders   = "X-Rlstore-Headers"     // "true" adds the RateLimit headers to the body of each JSON decision
	HeaderWarning   = "X-Rlstore-Warning"     // a warning about an edit or a refund
	HeaderTrace     = "Traceparent"           // W3C Trace Context
	HeaderTraces    = "X-Rlstore-Traces"      // more traceparents of a batch, separated by commas
)

// MaxTraces is how many traces one request can be part of.
const MaxTraces = 128

// ScopeOverrides in [HeaderScope] makes If-Match ignore changes to other overrides.
const ScopeOverrides = "overrides"

// ScopeTarget in [HeaderScope] makes If-Match check only what a request replaces: the policy document, or the existing
// overrides that the request names.
const ScopeTarget = "target"

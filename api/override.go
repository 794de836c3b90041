package api

import "strings"

// MaxReason is the maximum length of a reason or an author's name, in bytes.
const MaxReason = 256

// MaxOverrideEdit is the maximum number of changes in an [OverrideEdit].
const MaxOverrideEdit = 10_000

// Override replaces a policy's limits for some keys, or allows or denies all of their takes. It has either a Key or a
// Network.
//
// If Key ends with '*', it is a pattern: it matches all keys that begin with the part before the
// '*'. Otherwise it matches only that key. Network matches the keys that are addresses or networks inside it.
//
// At most one override applies to a key: the one for exactly this key, or else the smallest network, or else the
// pattern with the longest prefix.
type Override struct {
	Key     string   `json:"key"`               // empty if Network is set
	Network string   `json:"network,omitempty"` // such as 10.0.0.0/8
	Limits  []Limit  `json:"limits,omitempty"`  // replace all limits of the policy
	Action  string   `json:"action,omitempty"`  // instead of Limits: allow or deny
	Reason  string   `json:"reason,omitempty"`
	TTL     Duration `json:"ttl,omitempty"` // in requests: when to remove the override; 0 means never

	Plan     string `json:"plan,omitempty"`      // instead of Limits: one of [Policy.Plans]
	StartsOn int64  `json:"starts_on,omitempty"` // with Plan: see [Limit.StartsOn]
	FromFile bool   `json:"from_file,omitempty"` // with Plan: 'rlstore policy apply' has assigned it, and may remove it

	// Set by the server.
	ExpiresInMS int64  `json:"expires_in_ms,omitempty"` // 0 means never
	Author      string `json:"author,omitempty"`
	At          string `json:"at,omitempty"`       // RFC 3339, by the clock of the node that received the request
	Revision    uint64 `json:"revision,omitempty"` // revision of the policy after the last change of this override

	// Then is the plan that the key returns to when this temporary override expires or is deleted.
	Then *Override `json:"then,omitempty"`
}

// ID returns what identifies o within its policy.
func (o Override) ID() OverrideID { return OverrideID{Key: o.Key, Network: o.Network} }

// OverrideID identifies an override within its policy. Exactly one field is set.
type OverrideID struct {
	Key     string `json:"key,omitempty"`
	Network string `json:"network,omitempty"`
}

// String returns the key or pattern, or a text such as "network 10.0.0.0/8".
func (id OverrideID) String() string {
	if id.Network != "" {
		return "network " + id.Network
	}
	return id.Key
}

// OverrideEdit is the body of PATCH /v1/policies/{name}/overrides. The server makes all of its changes in one
// revision, or none. An override may appear only once.
type OverrideEdit struct {
	Put    []Override   `json:"put,omitempty"`
	Delete []OverrideID `json:"delete,omitempty"` // those that don't exist are ignored
	Reason string       `json:"reason,omitempty"` // for the policy's history
}

// OverrideEditResult is the response to an [OverrideEdit].
type OverrideEditResult struct {
	Revision  uint64 `json:"revision"` // of the policy
	Created   int    `json:"created"`
	Updated   int    `json:"updated"`
	Unchanged int    `json:"unchanged"` // puts that changed nothing, and deletions of overrides that didn't exist
	Deleted   int    `json:"deleted"`
}

// Values of [Override.Action].
const (
	ActionAllow = "allow" // all takes pass, and nothing is charged
	ActionDeny  = "deny"  // all takes are denied
)

// CutPattern reports whether key is a pattern, and returns its prefix.
func CutPattern(key string) (prefix string, pattern bool) { return strings.CutSuffix(key, "*") }

// OverrideList is one page of the response to GET /v1/policies/{name}/overrides. Keys and patterns
// come first, sorted as text. Networks follow, sorted by address.
type OverrideList struct {
	Policy    string     `json:"policy"`
	Revision  uint64     `json:"revision"` // of the policy
	Overrides []Override `json:"overrides"`
	Total     int        `json:"total"`           // on all pages
	After     string     `json:"after,omitempty"` // if not empty, get the next page with ?after=
}

// CheckNote returns an [InvalidRequest] problem if a reason or an author's name is invalid. The what argument names
// the field in the message.
func CheckNote(what, text string) error {
	if len(text) > MaxReason {
		return NewProblem(InvalidRequest, "%s has %d bytes; the maximum is %d", what, len(text), MaxReason)
	}
	return checkText(what, text)
}

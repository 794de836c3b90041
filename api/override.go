package api

import "strings"

// MaxReason is the maximum length of a reason or an author's name, in bytes.
const MaxReason = 256

// Override replaces a policy's limits for some keys.
//
// If Key ends with '*', it is a pattern: it matches all keys that begin with the part before the
// '*'. Otherwise it matches only that key. At most one override applies to a key: the one for
// exactly this key, or else the pattern with the longest prefix.
type Override struct {
	Key    string   `json:"key"`
	Limits []Limit  `json:"limits,omitempty"` // replace all limits of the policy
	Action string   `json:"action,omitempty"` // instead of Limits: allow or deny
	Reason string   `json:"reason,omitempty"`
	TTL    Duration `json:"ttl,omitempty"` // in requests: when to remove the override; 0 means never

	// Set by the server.
	ExpiresInMS int64  `json:"expires_in_ms,omitempty"` // 0 means never
	Author      string `json:"author,omitempty"`
	At          string `json:"at,omitempty"`       // RFC 3339, by the clock of the node that received the request
	Revision    uint64 `json:"revision,omitempty"` // revision of the policy after the last change of this override
}

// Values of [Override.Action].
const (
	ActionAllow = "allow" // all takes pass, and nothing is charged
	ActionDeny  = "deny"  // all takes are denied
)

// CutPattern reports whether key is a pattern, and returns its prefix.
func CutPattern(key string) (prefix string, pattern bool) { return strings.CutSuffix(key, "*") }

// OverrideList is one page of the response to GET /v1/policies/{name}/overrides, sorted by key.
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

package api

import "slices"

// Role determines what a caller with an access token may do.
type Role string

// The roles of tokens. A higher role can include lower ones.
const (
	RoleTake    Role = "take"    // use policies, and find the leaders
	RoleMetrics Role = "metrics" // GET /metrics
	RoleRead    Role = "read"    // everything read-only, except snapshots and tokens
	RoleWrite   Role = "write"   // take, read, edit policies and overrides, reset buckets
	RoleAdmin   Role = "admin"   // everything
)

// These are only for routes. No token has them.
const (
	RoleNone       Role = "none"         // the route never needs a token
	RoleTakeOrRead Role = "take or read" // either role is enough
)

// Roles lists the roles that a token can have.
var Roles = []Role{RoleTake, RoleMetrics, RoleRead, RoleWrite, RoleAdmin}

// TokenPrefix is the prefix of every token that the server creates.
const TokenPrefix = "rls_"

// Token describes a token without its secret.
type Token struct {
	Name        string   `json:"name"`
	Role        Role     `json:"role"`
	Namespaces  []string `json:"namespaces"`              // empty means all policies and the whole cluster
	CreatedAt   string   `json:"created_at"`              // RFC 3339, by the clock of the node that created it
	ExpiresInMS int64    `json:"expires_in_ms,omitempty"` // 0 means never
}

// TokenList is the response to GET /v1/tokens, sorted by name.
type TokenList struct {
	Tokens []Token `json:"tokens"`
}

// NewToken is the body of POST /v1/tokens.
type NewToken struct {
	Name       string   `json:"name"`
	Role       Role     `json:"role"`
	Namespaces []string `json:"namespaces,omitempty"` // empty means all policies and the whole cluster
	TTL        Duration `json:"ttl,omitempty"`        // 0 means that it never expires
}

// CreatedToken is the response to POST /v1/tokens. No other response has the secret.
type CreatedToken struct {
	Token
	Secret string `json:"token"` // send it as "Authorization: Bearer rls_…"
}

// MaxTokenName is the maximum length of a token's name.
const MaxTokenName = 64

// Check returns an [InvalidRequest] problem if the name or the role is invalid.
func (t *NewToken) Check() error {
	if err := CheckTokenName(t.Name); err != nil {
		return err
	}
	if !slices.Contains(Roles, t.Role) {
		return NewProblem(InvalidRequest, "invalid role %.40q; use take, metrics, read, write or admin", t.Role)
	}
	return nil
}

// CheckTokenName checks the name of a token. Names must work without quotes in URLs and logs.
func CheckTokenName(name string) error {
	if !isPlainName(name, MaxTokenName) {
		return NewProblem(InvalidRequest, "invalid token name %.80q; use 1 to %d of A-Z, a-z, 0-9, '.', '_' and '-'",
			name, MaxTokenName)
	}
	return nil
}

// Auth is the response to GET /v1/auth. PUT /v1/auth accepts only Enabled.
type Auth struct {
	Enabled bool `json:"enabled"` // the responding node rejects requests without a sufficient token
	// RootToken is true if the responding node has a root token. Then auth can't be disabled.
	RootToken bool `json:"root_token"`
	// Rejected lists callers whose requests the responding node rejected during the last hour, or
	// would have rejected if auth had been enabled. The most recent one comes first.
	Rejected []RejectedCaller `json:"rejected"`
	// Expiring lists the tokens that expire soon but are still in use on the responding node. It is returned only to
	// admins.
	Expiring []Token `json:"expiring,omitempty"`
}

// RejectedCaller counts one caller's requests that need the same role and fail for the same reason.
type RejectedCaller struct {
	Token    string `json:"token,omitempty"` // name; empty if the caller has no valid token
	Address  string `json:"address"`         // IP address
	Needs    Role   `json:"needs"`           // role that the requests need
	Reason   string `json:"reason"`          // such as "no token"
	Requests uint64 `json:"requests"`
	LastAt   string `json:"last_at"` // RFC 3339, by the responding node's clock
}

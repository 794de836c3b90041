// Package access decides what a caller may do with an access token. It depends only on tokens, roles and policy names,
// so every front end can use it.
//
// Call [CheckRole] once per request to check the token's role and whether the request accepts tokens that are
// restricted to namespaces. If the request involves policies, also call [CheckPolicy] for each one. Use [Sees] to
// filter lists.
package access

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base32"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
)

// includes lists what each role includes besides itself.
var includes = map[api.Role][]api.Role{
	api.RoleTake:  {api.RoleTakeOrRead},
	api.RoleRead:  {api.RoleTakeOrRead, api.RoleMetrics},
	api.RoleWrite: {api.RoleTakeOrRead, api.RoleMetrics, api.RoleTake, api.RoleRead},
	api.RoleAdmin: {api.RoleTakeOrRead, api.RoleMetrics, api.RoleTake, api.RoleRead, api.RoleWrite},
}

// HasRole reports whether t has a role, or one that includes it.
func HasRole(t *api.Token, role api.Role) bool {
	return t.Role == role || slices.Contains(includes[t.Role], role)
}

// Scope says whether tokens with namespaces may make a request.
type Scope uint8

// The values of [Scope].
const (
	ClusterWide Scope = iota // they may not
	Namespaced               // they may, but must not see policies outside their namespaces
)

// CheckRole returns an [api.Forbidden] problem if t must not make a request that needs this role and has this scope.
func CheckRole(t *api.Token, role api.Role, scope Scope) *api.Problem {
	switch {
	case !HasRole(t, role):
		return api.NewProblem(api.Forbidden,
			"this needs the %s role, but token %q has the %s role", role, t.Name, t.Role)
	case scope == ClusterWide && len(t.Namespaces) > 0:
		return api.NewProblem(api.Forbidden,
			"this concerns the whole cluster, so it needs an access token without namespaces; "+
				"token %q is limited to %s", t.Name, strings.Join(t.Namespaces, ", "))
	}
	return nil
}

// Sees reports whether t may see a policy. Limits inside requests have no name, so they belong to no
// namespace.
func Sees(t *api.Token, policy string) bool {
	if len(t.Namespaces) == 0 {
		return true
	}
	namespace, _, ok := strings.Cut(policy, "/")
	return ok && slices.Contains(t.Namespaces, namespace)
}

// CheckPolicy returns an [api.Forbidden] problem if t must not use a policy. The problem is the same
// whether or not the policy exists.
func CheckPolicy(t *api.Token, policy string) *api.Problem {
	if Sees(t, policy) {
		return nil
	}
	return api.NewProblem(api.Forbidden, "token %q can only use policies in these namespaces: %s",
		t.Name, strings.Join(t.Namespaces, ", "))
}

// NewSecret returns a new token: [api.TokenPrefix] and 160 random bits.
func NewSecret() string {
	var b [20]byte
	rand.Read(b[:]) // never fails
	return api.TokenPrefix + base32.StdEncoding.EncodeToString(b[:])
}

// Hash returns the SHA-256 of a token's secret. Secrets are too long to guess, so a slow hash would
// gain nothing.
func Hash(secret string) [sha256.Size]byte { return sha256.Sum256([]byte(secret)) }

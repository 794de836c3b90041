package catalogfsm

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/access"
)

// Credential is what the sender of a command presented to the API.
type Credential struct {
	Root  bool   `json:"root,omitempty"`  // has the root token of a node
	Token []byte `json:"token,omitempty"` // SHA-256 of the caller's token, valid or not; empty if there is none
}

// authorize returns a problem if the caller isn't allowed to make a change. The node that got the request has
// checked this, too. But its copy of the catalog may be old, and only the log determines whether auth was
// enabled, or a token revoked, before this change.
func (v *View) authorize(c *Command, now uint64) *api.Problem {
	if !v.Auth || c.By == nil || c.By.Root {
		return nil
	}
	var t *Token
	if len(c.By.Token) == 32 {
		t = v.Token([32]byte(c.By.Token))
	}
	if t == nil || t.Expired(now) {
		return api.NewProblem(api.Unauthorized,
			"this change needs a valid token: auth was enabled, or the token has expired or was revoked")
	}
	name := c.policyName()
	if name == "" {
		return access.CheckRole(&t.Token, api.RoleAdmin, access.ClusterWide)
	}
	if denied := access.CheckRole(&t.Token, api.RoleWrite, access.Namespaced); denied != nil {
		return denied
	}
	return access.CheckPolicy(&t.Token, name)
}

// policyName returns the name of the policy that c changes, or "" if c concerns the whole cluster.
func (c *Command) policyName() string {
	switch {
	case c.PutPolicy != nil:
		return c.PutPolicy.Policy.Name
	case c.DeletePolicy != nil:
		return c.DeletePolicy.Name
	case c.PutOverride != nil:
		return c.PutOverride.Policy
	case c.DeleteOverride != nil:
		return c.DeleteOverride.Policy
	}
	return ""
}

package catalogfsm

import (
	"bytes"
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
)

// maxTokens is how many tokens a catalog may have. Each change of a token copies all of them, and listings
// are not paginated.
const maxTokens = 10_000

// Token is an access token. The catalog stores only the hash of its secret.
type Token struct {
	api.Token        // without ExpiresInMS
	Hash      []byte `json:"hash"`                 // SHA-256 of the secret
	Expires   uint64 `json:"expires_ns,omitempty"` // cluster time; 0 is never
	// Restored says that a restore added the token, so another one may revoke it. It is set from format 4 on.
	Restored bool `json:"restored,omitempty"`
}

func (t *Token) check() error {
	if len(t.Hash) != 32 || t.ExpiresInMS != 0 {
		return errors.New("a token needs a SHA-256 hash, and must not have expires_in_ms")
	}
	for _, ns := range t.Namespaces {
		if strings.Contains(ns, "/") || policy.CheckName(ns) != nil {
			return api.NewProblem(api.InvalidRequest,
				"invalid namespace %.80q; use the part of a policy's name before the slash, such as team for team/api",
				ns)
		}
	}
	return errors.Join((&api.NewToken{Name: t.Name, Role: t.Role}).Check(), api.CheckNote("created_at", t.CreatedAt))
}

// Expired reports whether t is no longer valid. now is the catalog's cluster time.
func (t *Token) Expired(now uint64) bool { return hasExpired(t.Expires, now) }

// toAPI returns t as the API shows it at cluster time now.
func (t *Token) toAPI(now uint64) api.Token {
	doc := t.Token
	doc.ExpiresInMS = expiresIn(t.Expires, now)
	return doc
}

// Token returns the token with this SHA-256, or nil.
func (v *View) Token(hash [32]byte) *Token { return v.tokens[hash] }

// Tokens returns all tokens, sorted by name. now is the catalog's cluster time.
func (v *View) Tokens(now uint64) []api.Token {
	list := []api.Token{}
	for _, t := range v.tokenList() {
		list = append(list, t.toAPI(now))
	}
	return list
}

func (v *View) tokenList() []*Token {
	return slices.SortedFunc(maps.Values(v.tokens), func(a, b *Token) int {
		return cmp.Or(strings.Compare(a.Name, b.Name), bytes.Compare(a.Hash, b.Hash)) // a forged backup repeats names
	})
}

// tokenNamed returns the token with this name, or nil.
func (v *View) tokenNamed(name string) *Token {
	for _, t := range v.tokens { // order-free: names are unique
		if t.Name == name {
			return t
		}
	}
	return nil
}

// PutToken adds a token.
type PutToken struct {
	Token Token        `json:"token"`         // without Expires
	TTL   api.Duration `json:"ttl,omitempty"` // 0 means that it never expires
}

func (cmd *PutToken) check() error {
	if cmd.Token.Expires != 0 {
		return errors.New("a new token must have ttl instead of expires_ns")
	}
	if cmd.Token.Restored {
		return errors.New("a new token can't be a restored one")
	}
	if cmd.TTL < 0 {
		return api.NewProblem(api.InvalidRequest, "ttl is %s; it must be above 0", cmd.TTL)
	}
	return cmd.Token.check()
}

func (cmd *PutToken) apply(v *View, now uint64) *Result {
	t := cmd.Token
	t.Namespaces = append([]string{}, t.Namespaces...) // encoded as [], not null
	slices.Sort(t.Namespaces)
	t.Namespaces = slices.Compact(t.Namespaces)
	t.Expires = expiresAt(now, cmd.TTL)
	doc := t.toAPI(now)
	switch old := v.tokenNamed(t.Name); {
	case old != nil && bytes.Equal(old.Hash, t.Hash): // a retry
		return &Result{Token: &doc, Unchanged: true}
	case old != nil:
		return rejected(api.Conflict, "there is already a token %q; revoke it first, or use another name", t.Name)
	case v.tokens[[32]byte(t.Hash)] != nil:
		return rejected(api.Conflict, "another token has the same secret")
	case len(v.tokens) >= maxTokens:
		return rejected(api.InvalidRequest, "the catalog has %d tokens, the maximum; revoke one first", maxTokens)
	}
	v.tokens = maps.Clone(v.tokens)
	v.tokens[[32]byte(t.Hash)] = &t
	return &Result{Token: &doc, Created: true}
}

// RevokeToken removes a token. From format 4 on, no restore brings it back.
type RevokeToken struct {
	Name string `json:"name"`
}

func (cmd *RevokeToken) apply(v *View, _ uint64) *Result {
	old := v.tokenNamed(cmd.Name)
	if old == nil {
		return rejected(api.NotFound, "there is no token %.80q", cmd.Name)
	}
	v.tokens = maps.Clone(v.tokens)
	delete(v.tokens, [32]byte(old.Hash))
	v.noteRevoked([32]byte(old.Hash))
	return &Result{}
}

// SetAuth sets whether requests need a token.
type SetAuth struct {
	Enabled bool `json:"enabled"`
}

func (cmd *SetAuth) apply(v *View, _ uint64) *Result {
	if v.AuthEnabled == cmd.Enabled {
		return &Result{Unchanged: true}
	}
	v.AuthEnabled = cmd.Enabled
	return &Result{}
}

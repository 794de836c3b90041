package dashboard

import (
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/hazards"
	"github.com/rlstore/rlstore/internal/util/keyhash"
)

// The values of the key page's parameter "hashed", which says how its key was derived from a pasted secret.
const (
	hashOfKey    = "key"
	hashOfBearer = "bearer" // of "Bearer " and the secret, as in an Authorization header
	hashOfValue  = "true"   // the secret has spaces, so it is a header's whole value
)

// secretHash is a key under which a secret's requests may count.
type secretHash struct{ Key, Kind string }

// Page returns the URL of the hash's page.
func (h secretHash) Page() string { return "/ui/key?hashed=" + h.Kind + "&key=" + h.Key }

// hashesOf returns the hashes of a pasted secret, the likelier one first. There is always one, because middleware
// also hashes under policies without a check.
func hashesOf(secret string, list api.PolicyList) []secretHash {
	bearer := keyhash.OfBearer(secret)
	if bearer == "" {
		return []secretHash{{keyhash.Of(secret), hashOfValue}}
	}
	hashes := []secretHash{{keyhash.Of(secret), hashOfKey}, {bearer, hashOfBearer}}
	hashesAuthorization := func(p api.Policy) bool {
		some, _ := hazards.Schemes(p.Check)
		return some
	}
	if slices.ContainsFunc(list.Policies, hashesAuthorization) {
		slices.Reverse(hashes)
	}
	return hashes
}

// expectsOtherHash reports whether the policy's check hashes a secret differently than for this kind of hash. A ban or
// a grant would then reach no one, unless traffic shows otherwise. kind is "" for an ordinary key.
func (b *bucket) expectsOtherHash(kind string) bool {
	some, all := hazards.Schemes(b.policy.Check)
	if kind == hashOfBearer {
		return !some && hazards.HasSecretSource(b.policy.Check)
	}
	return all && kind == hashOfKey
}

// pageOfHash returns the page of a secret's hash, if the cluster has a record of that hash, and otherwise "". It
// ignores errors, because the page that the visitor gets instead shows them.
func pageOfHash(req *pageRequest, secret string, list api.PolicyList) redirect {
	secret = trimPasted(secret)
	known := slices.DeleteFunc(hashesOf(secret, list), func(h secretHash) bool {
		return secret == "" || !isKnown(req, h.Key, h.Kind, list)
	})
	switch len(known) {
	case 0:
		return ""
	case 1:
		return redirect(known[0].Page())
	}
	return redirect(known[0].Page() + "&other=" + known[1].Key)
}

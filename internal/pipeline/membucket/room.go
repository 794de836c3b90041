package membucket

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/cluster/fair"
)

const (
	// maxKeys limits the entries and local buckets of a table. A single policy can have half of them.
	maxKeys = 1 << 17
	// fullFor is how long a policy counts as full after it had no room for a key.
	fullFor = time.Minute
)

// room divides a table's capacity among the policies. Table.mu guards it.
type room struct {
	share     fair.Share         // by the hash of the policy's name
	refusedAt map[string]instant // by policy: when it last had no room
}

// take reserves room for a key, and reports whether the policy had any.
func (r *room) take(now instant, policy string) bool {
	if r.share.Take(api.Hash(policy), 1) {
		return true
	}
	r.refusedAt[strings.Clone(policy)] = now
	return false
}

func (r *room) release(policy string) { r.share.Add(api.Hash(policy), -1) }

func (r *room) held(policy string) int { return r.share.Held(api.Hash(policy)) }

// isHalfEmpty reports whether a policy has room for as many keys again.
func (r *room) isHalfEmpty(policy string) bool {
	return r.share.Fits(api.Hash(policy), r.held(policy)+1)
}

// fullPolicies returns the sorted names of the policies that have recently had no room for a key.
func (r *room) fullPolicies(now instant) []string {
	maps.DeleteFunc(r.refusedAt, func(_ string, at instant) bool { return now.sub(at) >= fullFor })
	return slices.Sorted(maps.Keys(r.refusedAt))
}

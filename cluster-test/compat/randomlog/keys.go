package randomlog

import (
	"fmt"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
)

// mainTag is the tag of most keys. It is also the name of a policy, whose pool therefore has the same slot.
const mainTag = "api"

var (
	taggedKeys = append([]string{"{" + mainTag + "}"}, keysThatOverflowTogether("{"+mainTag+"}")...)
	plainKeys  = keysThatOverflowTogether("key")
)

// keysThatOverflowTogether returns keys that would share an overflow bucket.
func keysThatOverflowTogether(prefix string) (keys []string) {
	const slotsPerBucket = 4
	for i := 0; len(keys) < 4; i++ {
		key := fmt.Sprint(prefix, i)
		if api.Hash(key)%api.Slots/slotsPerBucket == uint64(api.Slot(mainTag)/slotsPerBucket) {
			keys = append(keys, key)
		}
	}
	return keys
}

func (g *generator) chooseKeys() {
	g.keys = append(g.keys, taggedKeys[:pick(g, 0, 1, 2, 2, 3, 3, 5)]...)
	g.keys = append(g.keys, plainKeys[:pick(g, 0, 0, 1, 2, 4)]...)
	if len(g.keys) == 0 || g.oneIn(3) {
		g.keys = append(g.keys, "elsewhere")
	}
}

// busyKey returns one of the log's keys, and prefers the first ones.
func (g *generator) busyKey() string {
	return g.keys[min(g.IntN(len(g.keys)), g.IntN(len(g.keys)))]
}

// busyPolicy returns one of the log's policies, and prefers the first ones.
func (g *generator) busyPolicy() *namedPolicy {
	return g.policies[min(g.IntN(len(g.policies)), g.IntN(len(g.policies)))]
}

// target is a bucket.
type target struct {
	policy *namedPolicy
	key    string
}

func (t target) limits() *policy.Set { return t.policy.newest().forKey(t.key) }

func (t target) slot() uint16 { return t.policy.newest().set.Slot(t.key) }

func (g *generator) randomTarget() target {
	if g.uses(freshKeys) {
		return target{g.busyPolicy(), fmt.Sprint(pick(g, taggedKeys[0], ""), "fresh", g.IntN(40))}
	}
	return target{g.busyPolicy(), g.busyKey()}
}

// targetWhere returns a target that fits, if it finds one soon.
func (g *generator) targetWhere(fits func(target) bool) (t target, ok bool) {
	for range 12 {
		if t = g.randomTarget(); fits(t) {
			return t, true
		}
	}
	return t, false
}

package localdecide

import (
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/api"
)

const (
	// denialsToRemember is how often the cluster must deny a take within the policy's duration.
	denialsToRemember = 5
	// maxDeniedKeys and maxTakesOfKey bound the memory. Further ones go to the cluster.
	maxDeniedKeys = 1 << 14
	maxTakesOfKey = 4
	// sweepEvery is how often a full table looks for keys that are over, which takes about a millisecond.
	sweepEvery = 250 * time.Millisecond
	// reportWithin is how late repetitions may be reported. The node dates them by their report.
	reportWithin = 30 * time.Second
)

// Denials caches the takes that the cluster denies again and again, so that a flood needn't reach it. V is the answer.
// Its times are those of one steady clock. The zero value is empty, and it is safe for concurrent use.
//
// Once the cluster has denied the same take five times within a duration, the process repeats that until the denial's
// wait or the duration ends. Then the cluster decides again, and one more denial renews the cached one.
type Denials[V any] struct {
	isUsed atomic.Bool

	mu      sync.Mutex
	keys    map[api.Budget]*deniedKey[V] // the policy is without its anonymous part
	sweptAt time.Duration
}

// Take is what makes takes the same.
type Take struct {
	Policy, Key string
	Cost        int64
}

func (t *Take) budget() api.Budget {
	name, _ := api.CutAnonymous(t.Policy)
	return api.Budget{Policy: name, Key: t.Key}
}

// Denial is an answer of the cluster.
type Denial[V any] struct {
	Answer         V
	Sent, Received time.Duration
	Wait           time.Duration // until the take would pass
	RememberFor    time.Duration // the policy's duration
}

// Until returns when the memory of d ends. That counts from the request, so it never outlasts the wait.
func (d *Denial[V]) Until() time.Duration { return d.Sent + min(d.Wait, d.RememberFor) }

type deniedKey[V any] struct {
	takes       []deniedTake[V]
	forgottenAt time.Duration // answers to earlier requests are outdated
	unreported  int64
	repeatedAt  time.Duration
}

type deniedTake[V any] struct {
	Take
	latest       Denial[V]
	earlier      []time.Duration // the times of up to four denials, until it is remembered
	isRemembered bool
}

// isOver reports whether another denial would have to begin the count anew.
func (t *deniedTake[V]) isOver(now time.Duration) bool {
	return now > max(t.latest.Received, t.latest.Until())+t.latest.RememberFor
}

// IsUsed reports whether the table has ever had a denial. It is fast.
func (ds *Denials[V]) IsUsed() bool { return ds.isUsed.Load() }

// Repeat returns the denial for a take, if it has one that isValid accepts. It then counts the repetition. Otherwise,
// it returns how many of the key it has counted so far, which Envoy's service reports with the take.
func (ds *Denials[V]) Repeat(t Take, now time.Duration,
	isValid func(*V) bool) (_ Denial[V], unreported uint32, ok bool) {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	k := ds.keys[t.budget()]
	if k == nil {
		return Denial[V]{}, 0, false
	}
	if now-k.repeatedAt > reportWithin {
		k.unreported = 0
	}
	for i := range k.takes {
		if d := &k.takes[i]; d.Take == t && d.isRemembered && now < d.latest.Until() && isValid(&d.latest.Answer) {
			k.unreported, k.repeatedAt = k.unreported+1, now
			return d.latest, 0, true
		}
	}
	unreported, k.unreported = uint32(min(k.unreported, math.MaxUint32)), 0
	return Denial[V]{}, unreported, false
}

// Add counts a denial. It keeps d.Answer, but no string of t.
func (ds *Denials[V]) Add(t Take, d Denial[V]) {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	k := ds.open(t.budget(), d.Received)
	if k == nil || d.Sent < k.forgottenAt {
		return
	}
	k.takes = slices.DeleteFunc(k.takes, func(other deniedTake[V]) bool { return other.isOver(d.Received) })
	i := slices.IndexFunc(k.takes, func(other deniedTake[V]) bool { return other.Take == t })
	if i < 0 && len(k.takes) == maxTakesOfKey {
		return
	}
	if i < 0 {
		t.Policy, t.Key = strings.Clone(t.Policy), strings.Clone(t.Key)
		i, k.takes = len(k.takes), append(k.takes, deniedTake[V]{Take: t})
	}
	take := &k.takes[i]
	take.latest = d
	if !take.isRemembered {
		isOld := func(at time.Duration) bool { return d.Received-at > d.RememberFor }
		take.earlier = append(slices.DeleteFunc(take.earlier, isOld), d.Received)
		take.isRemembered = len(take.earlier) == denialsToRemember
	}
}

// open returns the entry of a key, or nil if there is no room.
func (ds *Denials[V]) open(b api.Budget, now time.Duration) *deniedKey[V] {
	if k := ds.keys[b]; k != nil {
		return k
	}
	if len(ds.keys) >= maxDeniedKeys && now-ds.sweptAt >= sweepEvery {
		ds.sweep(now)
	}
	if len(ds.keys) >= maxDeniedKeys {
		return nil
	}
	if !ds.isUsed.Swap(true) {
		ds.keys = map[api.Budget]*deniedKey[V]{}
	}
	k := &deniedKey[V]{forgottenAt: math.MinInt64}
	ds.keys[api.Budget{Policy: strings.Clone(b.Policy), Key: strings.Clone(b.Key)}] = k
	return k
}

// sweep drops the keys that are over, and those with a single denial, so that a flood of keys keeps no frequent one out.
func (ds *Denials[V]) sweep(now time.Duration) {
	ds.sweptAt = now
	maps.DeleteFunc(ds.keys, func(_ api.Budget, k *deniedKey[V]) bool {
		return !slices.ContainsFunc(k.takes, func(t deniedTake[V]) bool { return len(t.earlier) > 1 && !t.isOver(now) })
	})
}

// Forget drops the denials of a key, because it gets tokens back.
func (ds *Denials[V]) Forget(policy, key string, now time.Duration) {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	if k := ds.keys[(&Take{Policy: policy, Key: key}).budget()]; k != nil {
		k.takes, k.forgottenAt = nil, now
	}
}

// ForgetAll is [Denials.Forget] for all keys, because a policy or its overrides have changed.
func (ds *Denials[V]) ForgetAll(now time.Duration) {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	for _, k := range ds.keys {
		k.takes, k.forgottenAt = nil, now
	}
}

package activity

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/wire"
)

// Callers can invent names, so all that is kept and said about them is bounded.
const (
	maxUnknown      = 64              // names in memory
	maxUnknownBytes = 140             // of a name; no valid one is longer
	maxUnknownShown = 10              // in the warning, and in the log in one minute
	unknownFor      = 5 * time.Minute // how long the warning lasts after the last take
)

// unknownPolicies remembers the policies that takes have named in vain. A service that is deployed before its policy
// fails every request, although the cluster is healthy.
type unknownPolicies struct {
	mu          sync.Mutex
	byName      map[string]*unknownPolicy
	log         *slog.Logger  // can be nil
	logged      []string      // names that the log has got since loggedSince
	loggedSince time.Duration // like all times here, a value of [Config.Elapsed]
}

type unknownPolicy struct {
	name  string
	takes uint64
	last  time.Duration
}

// byWeight puts the name first that matters least, so that many invented names don't displace a busy one.
func byWeight(a, b *unknownPolicy) int {
	return cmp.Or(cmp.Compare(a.takes, b.takes), cmp.Compare(a.last, b.last))
}

// LogTo makes r log takes with unknown policies. Call it before r records anything.
func (r *Recorder) LogTo(log *slog.Logger) { r.unknown.log = log }

// noteUnknownPolicies records the takes of b whose policies don't exist.
func (r *Recorder) noteUnknownPolicies(caller api.Caller, b *wire.Batch) {
	if r.onlyMetrics {
		return
	}
	for _, op := range b.All() {
		if !op.Kind.AsksForTokens() {
			continue
		}
		ref := &b.Policies[op.PolicyIndex]
		// Before a take, /v1/check and edges look its policy up with a peek whose key is the policy's name. Any other
		// peek may be an operator's typo.
		isOnlyPeek := op.Kind == wire.Peek && op.Key != ref.Name
		if isOnlyPeek || ref.Inline != nil || wire.IsExternal(ref.Name) {
			continue
		}
		name, _ := api.CutAnonymous(ref.Name)
		if _, exists := r.policy(name); !exists {
			r.unknown.add(r.elapsed(), name[:min(len(name), maxUnknownBytes)], caller)
		}
	}
}

func (u *unknownPolicies) add(now time.Duration, name string, caller api.Caller) {
	u.mu.Lock()
	defer u.mu.Unlock()
	p := u.byName[name]
	if p == nil {
		if len(u.byName) == maxUnknown {
			delete(u.byName, slices.MinFunc(slices.Collect(maps.Values(u.byName)), byWeight).name)
		}
		p = &unknownPolicy{name: strings.Clone(name)} // name points into the batch
		u.byName[p.name] = p
	}
	p.takes++
	p.last = now

	if now-u.loggedSince >= time.Minute {
		u.logged, u.loggedSince = nil, now
	}
	if u.log != nil && len(u.logged) < maxUnknownShown && !slices.Contains(u.logged, name) {
		u.logged = append(u.logged, p.name)
		u.log.Warn("takes fail because of an unknown policy; create it, or correct the caller",
			"policy", p.name, "client", caller.Address, "token", caller.Token)
	}
}

// Warnings names the policies that recent takes have asked for, and that still don't exist. It has no counts, so that
// the status can merge the warnings of several nodes.
func (r *Recorder) Warnings() []string {
	u, now := &r.unknown, r.elapsed()
	u.mu.Lock()
	defer u.mu.Unlock()
	maps.DeleteFunc(u.byName, func(name string, p *unknownPolicy) bool {
		_, exists := r.policy(name)
		return exists || now-p.last >= unknownFor
	})
	if len(u.byName) == 0 {
		return nil
	}
	all := slices.SortedFunc(maps.Values(u.byName), byWeight)
	var names []string
	for _, p := range all[max(0, len(all)-maxUnknownShown):] {
		names = append(names, fmt.Sprintf("%+q", p.name))
	}
	slices.Sort(names)
	if len(all) > len(names) {
		names = append(names, "others")
	}
	return []string{fmt.Sprintf("takes have failed in the last %.0f minutes because of the unknown %s %s; "+
		"run 'rlstore policy apply', or correct the caller, which the node's log names",
		unknownFor.Minutes(), describe.Plural(len(all), "policy", "policies"), describe.And(names))}
}

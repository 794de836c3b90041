package envoy

import (
	"context"
	"slices"
	"sync"
	"time"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	"golang.org/x/sync/singleflight"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/hazards"
	"github.com/rlstore/rlstore/internal/util/keyhash"
)

// hashSecret replaces the key of a descriptor with its hash if the rule's policy counts hashes, so that a caller has
// the same bucket as on /v1/check.
func (s *service) hashSecret(d *descriptor, entries []*common.RateLimitDescriptor_Entry) {
	check, err := s.checkOf(d.Policy)
	isSecretName := func(e *common.RateLimitDescriptor_Entry) bool { return keyhash.IsSecretHeader(e.Key) }
	_, isAddress := policy.NetworkOfKey(d.BucketKey)
	switch {
	case hasCode(err, api.UnknownPolicy): // the take fails too, and makes the cluster raise its alert
	case err != nil: // either key could be the wrong one
		d.failure = err
		return
	case !hazards.HasSecretSource(check):
		return
	case slices.ContainsFunc(entries, isSecretName): // even an address, with which a visitor could pose as another
	case isAddress || !hazards.HashesAll(check):
		return
	}
	d.BucketKey = keyhash.Of(d.BucketKey)
	if d.StatName != d.StatPath { // the name contains values from the request
		d.StatName = d.StatPath + "_" + d.BucketKey
	}
}

const (
	// refreshChecksEvery bounds how long keys stay raw after their policy has gained a secret source.
	refreshChecksEvery = time.Second
	lookupTimeout      = time.Second
)

// knownChecks caches the check of each policy, so that only its first call waits. In an outage, the last one stays.
type knownChecks struct {
	byPolicy sync.Map // of *api.Check, which is nil if the policy has none
	lookups  singleflight.Group
}

// checkOf returns a policy's check, or nil if it has none.
func (s *service) checkOf(name string) (*api.Check, error) {
	if cached, isKnown := s.checks.byPolicy.Load(name); isKnown {
		return cached.(*api.Check), nil
	}
	found := <-s.lookUpCheck(name)
	return found.Val.(*api.Check), found.Err
}

// refreshChecks looks up the policies of all rules in the background.
func (s *service) refreshChecks(context.Context) {
	config := s.config.Load()
	if config == nil {
		return
	}
	isAsked := map[string]bool{"": true} // rules with inline limits have no policy
	for _, r := range config.Rules() {
		if !isAsked[r.Policy] {
			isAsked[r.Policy] = true
			s.lookUpCheck(r.Policy)
		}
	}
}

func (s *service) lookUpCheck(name string) <-chan singleflight.Result {
	return s.checks.lookups.DoChan(name, func() (any, error) {
		var check *api.Check
		var err error
		finder, canFind := s.store.(adapter.CheckFinder)
		if _, isAnonymous := api.CutAnonymous(name); canFind && !isAnonymous {
			ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
			defer cancel()
			check, err = finder.FindCheck(ctx, name)
		}
		if err == nil {
			s.checks.byPolicy.Store(name, check)
		}
		return check, err
	})
}

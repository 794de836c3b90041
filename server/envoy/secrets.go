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
	refreshCheckAfter = time.Second
	lookupTimeout     = time.Second
	// After a quiet spell, a call waits briefly for the refresh, because its key may have become a secret.
	staleAfter, staleWait = 3 * time.Second, 200 * time.Millisecond
)

// knownChecks caches the check of each policy. In an outage, the last one stays in use.
type knownChecks struct {
	byPolicy sync.Map // of knownCheck
	lookups  singleflight.Group
}

type knownCheck struct {
	check   *api.Check // nil if the policy has none
	askedAt time.Time
}

// checkOf returns a policy's check, or nil if it has none.
func (s *service) checkOf(name string) (*api.Check, error) {
	finder, canFind := s.store.(adapter.CheckFinder)
	if _, isAnonymous := api.CutAnonymous(name); isAnonymous || !canFind {
		return nil, nil
	}
	cached, isKnown := s.checks.byPolicy.Load(name)
	last, _ := cached.(knownCheck)
	age := time.Since(last.askedAt)
	if age < refreshCheckAfter {
		return last.check, nil
	}
	done := s.checks.lookups.DoChan(name, func() (any, error) {
		ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
		defer cancel()
		check, err := finder.FindCheck(ctx, name)
		if err != nil && !isKnown {
			return nil, err
		} else if err != nil {
			check = last.check
		}
		s.checks.byPolicy.Store(name, knownCheck{check, time.Now()})
		return check, nil
	})
	if age < staleAfter {
		return last.check, nil
	}
	var giveUp <-chan time.Time
	if isKnown {
		giveUp = time.After(staleWait)
	}
	select {
	case res := <-done:
		check, _ := res.Val.(*api.Check)
		return check, res.Err
	case <-giveUp:
		return last.check, nil
	}
}

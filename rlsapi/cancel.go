package rlsapi

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/rlstore/rlstore/internal/adapter"
)

// Envoy cancels a call after its timeout, and never repeats it. That ends the call's takes, except for reports: hits
// that Envoy may have sent after the response, for work that is done.

const (
	// reportTimeout allows for an election.
	reportTimeout = 5 * time.Second
	// maxReports bounds the calls that may outlive their caller, and so the backlog after a pause of the store.
	maxReports = 4096
	// Envoy also cancels the calls of users who leave. So the log gives advice only beyond usualCancels, and one more
	// for each second.
	usualCancels = 20
)

// isReport reports whether d's hits must count even if Envoy stops waiting. A policy needs count_denied for that, or it
// could bill a request that Envoy has refused.
func (d *descriptor) isReport() bool {
	return d.hits > 0 && (d.CountDenied || d.hasOwnAddend && d.Policy == "")
}

// send lets the store decide one request for each check.
func (s *service) send(ctx context.Context, checks []*check, requests []adapter.Request) []adapter.Result {
	type bucket struct{ policy, key string }
	reported := map[bucket]bool{} // the requests for one bucket stay together, and so in order
	for _, c := range checks {
		if c.descriptor.isReport() {
			reported[bucket{c.policy, c.key}] = true
		}
	}
	if len(reported) == 0 {
		return s.store.Decide(ctx, proxy{ctx}, requests)
	}
	isReport := func(r adapter.Request) bool { return reported[bucket{r.Policy, r.Key}] }
	reports, others := partition(requests, isReport)

	var results []adapter.Result
	var deciding sync.WaitGroup
	if len(others) > 0 {
		deciding.Go(func() { results = s.store.Decide(ctx, proxy{ctx}, others) })
	}
	ofReports := s.sendReports(ctx, reports)
	deciding.Wait()
	for i, r := range requests {
		if isReport(r) {
			results = slices.Insert(results, i, ofReports[0])
			ofReports = ofReports[1:]
		}
	}
	return results
}

func (s *service) sendReports(ctx context.Context, reports []adapter.Request) []adapter.Result {
	defer s.openReports.Add(-1)
	if s.openReports.Add(1) > maxReports {
		s.reportLog.Do(func() {
			s.Log.Error("too many charges wait for the cluster, so those that Envoy cancels may be lost; " +
				"run 'rlstore status', and add replicas of this service")
		})
		return s.store.Decide(ctx, proxy{ctx}, reports)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), reportTimeout)
	defer cancel()
	return s.store.Decide(ctx, proxy{ctx}, reports)
}

// adviseIfCanceled is for the end of each call.
func (s *service) adviseIfCanceled(ctx context.Context) {
	if ctx.Err() != nil && !s.cancels.Allow() {
		s.cancelLog.Do(func() {
			s.Log.Warn("Envoy keeps canceling calls, so their requests get no decision. Set its filter's timeout " +
				"to 1s, and its cluster's max_requests to what this service decides in that time; see docs/envoy.md")
		})
	}
}

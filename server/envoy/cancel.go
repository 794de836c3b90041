package envoy

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/pipeline/batcher"
	"github.com/rlstore/rlstore/internal/pipeline/breaker"
)

// Envoy cancels a call after its timeout, and never repeats it. That ends the call's takes, except for reports: hits
// that Envoy may have sent after the response, for work that is done.

const (
	// reportTimeout allows for an election.
	reportTimeout = 5 * time.Second
	// maxReports bounds the calls that may outlive their caller, and so the backlog after a pause of the cluster.
	maxReports = 4096
	// Envoy also cancels the calls of users who leave. So the log gives advice only beyond usualCancels, and one more
	// for each second.
	usualCancels = 20
)

// isReport reports whether d's hits must count even if Envoy stops waiting. A policy needs count_denied for that, or it
// could bill a request that Envoy has rejected.
func (d *descriptor) isReport() bool {
	return d.isCharge() && (d.CountDenied || d.hasOwnAddend && d.Policy == "")
}

func (d *descriptor) isCharge() bool { return d.hits > 0 && !d.refund }

// send lets the cluster decide one request for each check.
func (s *service) send(ctx context.Context, checks []*check, requests []adapter.Request) []adapter.Result {
	type bucket struct{ policy, key string }
	reported := map[bucket]bool{} // the requests for one bucket stay together, and so in order
	var insists bool              // it may come after the response, so a failure would lose it
	for _, c := range checks {
		if d := c.descriptor; d.isReport() {
			reported[bucket{c.policy, c.key}] = true
			insists = insists || d.CountDenied && d.hasOwnAddend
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
	ofReports := s.sendReports(ctx, reports, insists)
	deciding.Wait()
	for i, r := range requests {
		if isReport(r) {
			results = slices.Insert(results, i, ofReports[0])
			ofReports = ofReports[1:]
		}
	}
	return results
}

func (s *service) sendReports(ctx context.Context, reports []adapter.Request, insists bool) []adapter.Result {
	defer s.openReports.Add(-1)
	if s.openReports.Add(1) > maxReports {
		s.reportLog.Do(func() {
			s.Log.Error("too many charges are waiting for the cluster, so those that Envoy cancels may be lost; " +
				"run 'rlstore status', and add replicas of this service")
		})
		return s.store.Decide(ctx, proxy{ctx}, reports)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), reportTimeout)
	results := s.store.Decide(ctx, proxy{ctx}, reports)
	var refused []adapter.Request
	for i := range results {
		if insists && wasKeptOut(results[i].Err) {
			refused = append(refused, reports[i])
		}
	}
	if refused == nil {
		cancel()
		return results
	}
	s.openReports.Add(1)
	s.repeating.Go(func() { // it may also come before the request, whose user must not wait
		defer s.openReports.Add(-1)
		defer cancel()
		s.repeatRefused(ctx, refused)
	})
	return results
}

// repeatRefused repeats what an outage has kept from the cluster, until ctx ends. After a second of silence, the
// client's breaker rejects requests at once, without sending them.
func (s *service) repeatRefused(ctx context.Context, requests []adapter.Request) {
	for i := range requests {
		for isRefused := true; isRefused; {
			select {
			case <-ctx.Done():
				return
			case <-time.After(breaker.ProbeInterval()):
			}
			isRefused = wasKeptOut(s.store.Decide(ctx, proxy{ctx}, requests[i:i+1])[0].Err)
		}
	}
}

// wasKeptOut reports whether a request has failed because of an outage, and was certainly not applied.
func wasKeptOut(err error) bool {
	if p, isFromNode := err.(*api.Problem); isFromNode { // one that the Go client wraps may be about a retry
		return breaker.IsOutage(p) && p.Outcome == api.NotApplied
	}
	return errors.Is(err, batcher.ErrBreakerOpen)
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

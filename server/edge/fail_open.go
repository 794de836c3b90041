package edge

import (
	"context"
	"log/slog"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/pipeline/breaker"
	"github.com/rlstore/rlstore/internal/util/backoff"
	"github.com/rlstore/rlstore/internal/wire"
)

// follow keeps the rule of a policy of --fail-open up to date, so that an outage finds it known even if nobody has used
// it. The flag then stands in for the policy no longer than it must.
func (ps *policies) follow(ctx context.Context, name string, isProxied bool, log *slog.Logger) {
	err := ps.learn(ctx, name)
	for breaker.IsOutage(err) && backoff.Sleep(ctx, retryAfter/2) == nil {
		err = ps.learn(ctx, name)
	}
	if err != nil && ctx.Err() == nil {
		log.Warn("cannot look up a policy of --fail-open; check its name", "policy", name, "error", err)
	}
	for hasWarned := false; ctx.Err() == nil; _ = backoff.Sleep(ctx, refreshRulesEvery) {
		known := adapter.RemoteOf(ps.home).KnownPolicy(name)
		isClosed := known != nil && known.FallsBackTo(wire.FailClosed)
		skipsPermits := isClosed && isProxied && known.HasOnlyPermits()
		if skipsPermits {
			adapter.RemoteOf(ps.home).AssumeOpen(name) // it may have been missing
		} else if isClosed && !hasWarned {
			log.Warn("--fail-open names a policy that fails closed, so a restart in an outage would allow all its "+
				"takes; remove it from the flag, or give it on_unavailable: open and move any concurrency limits "+
				"to a policy of their own", "policy", name)
		}
		hasWarned = isClosed && !skipsPermits
		if known != nil && !isClosed { // RefreshRules covers it
			continue
		}
		// A peek at a missing policy would set off an alert, so ask for its revision first.
		adapter.RemoteOf(ps.home).AskForHTTPSettings(name, func(settings api.HTTPSettings) {
			if known == nil || settings.PolicyRevision > known.Revision {
				_ = ps.learn(ctx, name)
			}
		})
	}
}

// learn asks once for a policy's rule, and for its settings.
func (ps *policies) learn(ctx context.Context, name string) error {
	// With the name as its key, a node would report a failed take.
	_, err := ps.home.Peek(ctx, name, name+"?")
	if p, ok := ps.byName.Peek(name); ok && !breaker.IsOutage(err) {
		if last := p.last.Load(); last == nil || last.err != nil {
			ps.byName.Remove(name)
		}
	}
	if err == nil { // it may have been missing, and an outage may yet hide its settings
		adapter.RemoteOf(ps.home).AssumeOpen(name)
	}
	if err == nil || breaker.IsOutage(err) {
		ps.prefetch(name)
	}
	return err
}

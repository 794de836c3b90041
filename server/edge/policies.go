package edge

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/pipeline/breaker"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/util/background"
	"github.com/rlstore/rlstore/internal/util/connerr"
)

const (
	maxPolicies = 20_000 // twice a full catalog, which leaves room for typos

	// Decisions show when a policy has changed. But a check that finds no key makes no decision.
	refreshAfter = 3 * time.Second
	// retryAfter is the least time between two requests for one policy.
	retryAfter = time.Second
)

// policies remembers what each policy says about HTTP. It learns that from explanations, which need only the take role.
// Only the first requests for a policy wait for home. While home is unreachable, the last answer stays in use.
type policies struct {
	home   *client.Client
	tasks  *background.Group
	byName *lru.Cache[string, *knownPolicy]
}

func newPolicies(home *client.Client, tasks *background.Group) *policies {
	byName, _ := lru.New[string, *knownPolicy](maxPolicies) // fails only for a size of 0
	return &policies{home, tasks, byName}
}

type knownPolicy struct {
	last      atomic.Pointer[answer]
	firstDone chan struct{} // closed once last is set
	fetching  sync.Mutex
}

type answer struct {
	api.HTTPSettings
	err error
	at  time.Time
}

// prefetch starts to look up a policy, so that the answer arrives together with a decision.
func (ps *policies) prefetch(name string) *knownPolicy {
	name, _ = api.CutAnonymous(name)
	p, ok := ps.byName.Get(name) // marks it as used, so that unknown names don't evict a busy policy
	if ok || policy.CheckName(name) != nil {
		return p
	}
	name, p = strings.Clone(name), &knownPolicy{firstDone: make(chan struct{})}
	if other, ok, _ := ps.byName.PeekOrAdd(name, p); ok {
		return other
	}
	ps.fetch(name, p)
	return p
}

// PolicyHTTP implements [httpapi.Host].
func (ps *policies) PolicyHTTP(ctx context.Context, name string, revision uint64) (api.HTTPSettings, error) {
	p := ps.prefetch(name)
	if p == nil {
		return api.HTTPSettings{}, api.NewProblem(api.UnknownPolicy, "there is no policy %.140q", name)
	}
	if p.last.Load() == nil {
		select {
		case <-p.firstDone:
		case <-ctx.Done():
			return api.HTTPSettings{}, api.NewProblem(api.NoLeader, "the cluster has not answered yet")
		}
	}
	last := p.last.Load()
	// A revision can also be lower: a restored cluster may have replaced home.
	if suspect := last.err != nil || revision != 0 && revision != last.PolicyRevision; suspect || revision == 0 {
		if age := time.Since(last.at); suspect && age > retryAfter || age > refreshAfter {
			ps.fetch(strings.Clone(name), p)
		}
	}
	return last.HTTPSettings, last.err
}

// fetch asks home in the background, unless it is being asked already.
func (ps *policies) fetch(name string, p *knownPolicy) {
	if !p.fetching.TryLock() {
		return
	}
	if p.last.Load().isMissing() { // any node's copy will do for now, even if it lags
		adapter.RemoteOf(ps.home).AskForHTTPSettings(name, func(settings api.HTTPSettings) {
			p.fillIn(answer{HTTPSettings: settings})
		})
	}
	ps.tasks.Go(func() {
		defer p.fetching.Unlock()
		e, err := ps.home.Explain(ps.tasks.Context(), name, name, 1) // any key will do
		problem, isProblem := errors.AsType[*api.Problem](err)
		isUnanswered := errors.Is(err, client.ErrUnavailable) || errors.Is(err, client.ErrOutcomeUnknown)
		switch {
		case err == nil:
			p.set(answer{HTTPSettings: api.HTTPSettings{
				PolicyRevision: e.PolicyRevision, Check: e.Check, Headers: e.Headers,
				Billed: policy.IsBilled(e.Terms...),
			}})
		case isProblem && !isUnanswered:
			p.set(answer{err: adapter.BlameEdge(problem)})
		case isUnanswered && isOutage(err):
			p.fillIn(answer{err: errOutage})
		default:
			p.fillIn(answer{err: api.NewProblem(api.NoLeader, "%v", err)})
		}
	})
}

// fetchMissing asks again for the policies that an outage has hidden. Otherwise, the next check of each would fail,
// however long home has been back.
func (ps *policies) fetchMissing(context.Context) {
	left := 8 // a flood of invented names must not multiply the requests
	for _, name := range ps.byName.Keys() {
		if p, ok := ps.byName.Peek(name); ok && left > 0 && p.last.Load().isOutage() {
			ps.fetch(name, p)
			left--
		}
	}
}

// isOutage reports whether err may end without anybody correcting the edge's settings.
func isOutage(err error) bool {
	return breaker.IsOutage(err) && !connerr.BlamesTLS(err) && !errors.Is(err, adapter.ErrRefused)
}

var errOutage = api.NewProblem(api.NoLeader, "the cluster is unavailable, and this edge doesn't know the policy yet")

// isMissing reports whether home has said nothing about the policy. a may be nil.
func (a *answer) isMissing() bool {
	return a == nil || a.err != nil && api.AsProblem(a.err).Code == api.NoLeader
}

func (a *answer) isOutage() bool { return a != nil && a.err == errOutage }

func (p *knownPolicy) set(a answer) {
	a.at = time.Now()
	if p.last.Swap(&a) == nil {
		close(p.firstDone)
	}
}

// fillIn sets the answer if it is missing, and otherwise keeps the last one in use.
func (p *knownPolicy) fillIn(a answer) {
	last := p.last.Load()
	if !last.isMissing() {
		a = *last
	}
	a.at = time.Now()
	if p.last.CompareAndSwap(last, &a) && last == nil {
		close(p.firstDone)
	}
}

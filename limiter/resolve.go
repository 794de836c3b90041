package limiter

import (
	"strings"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/policy"
)

// The cache of parsed inline limits.
const (
	inlineCache    = 4096 // entries
	inlineCacheMax = 2048 // bytes of JSON; longer limits are not cached
)

// resolver looks up the limits of a batch and checks its operations.
type resolver struct {
	catalog     Catalog
	allowInline bool
	inline      *lru.Cache[string, *policy.Set] // parsed limits by their JSON
	external    *lru.Cache[string, *policy.Set] // by the results of api.External
}

// check finds the limits and the shard of each operation, or what is wrong with it.
func (r *resolver) check(pl *plan) {
	b := pl.batch
	var unresolved []*api.Problem
	pl.sets, unresolved = r.resolve(b.Policies)
	for i, op := range b.All() {
		it := &pl.items[i]
		it.kind = op.Kind
		var set *policy.Set
		var unknown *api.Problem
		if !op.Kind.OnHold() {
			set = pl.sets[op.Policy]
			it.set = limitsOf(set, op.Key)
			pl.needsRewrite = pl.needsRewrite || it.set != set
			if unresolved != nil {
				unknown = unresolved[op.Policy]
			}
		}
		if it.problem = check(&op, b, it.set, it.set != set, unknown); it.problem == nil {
			slot := slotOf(&op, it.set)
			it.shard = r.catalog.Route(slot)
			pl.needsRewrite = pl.needsRewrite || op.Kind.MakesHold() && op.Hold.ID.Slot() != slot
		}
		pl.onlyTakes = pl.onlyTakes && op.Kind == api.Take
	}
}

// slotOf returns the slot of an operation. s has its limits, if it doesn't act on a hold.
func slotOf(op *api.Op, s *policy.Set) uint16 {
	if op.Kind.OnHold() {
		return op.Hold.ID.Slot()
	}
	return s.Slot(op.Key)
}

// limitsOf returns the limits of a key: those of its override, or else s, which may be nil.
func limitsOf(s *policy.Set, key string) *policy.Set {
	if s != nil && s.Overrides != nil {
		if o := s.Overrides.Override(key); o != nil {
			return o
		}
	}
	return s
}

// resolve returns the limits of each policy, and its problem if it has one. bad is nil if
// there are no problems. An unknown policy has a problem and an empty set, see [check].
func (r *resolver) resolve(refs []api.PolicyRef) (sets []*policy.Set, bad []*api.Problem) {
	sets = make([]*policy.Set, len(refs))
	for i := range refs {
		var p *api.Problem
		sets[i], p = r.one(&refs[i])
		if p != nil {
			if bad == nil {
				bad = make([]*api.Problem, len(refs))
			}
			bad[i] = p
		}
	}
	return sets, bad
}

func (r *resolver) one(ref *api.PolicyRef) (*policy.Set, *api.Problem) {
	if ref.Denied != nil {
		return nil, ref.Denied
	}
	if api.IsExternal(ref.Name) {
		return cached(r.external, ref.Name, policy.ParseExternal)
	}
	if ref.Inline == nil {
		if s, ok := r.catalog.Policy(ref.Name); ok {
			return s, nil
		}
		name, _ := api.CutAnonymous(ref.Name)
		unknown := api.NewProblem(api.UnknownPolicy, "there is no policy %.140q", name)
		if policy.CheckName(name) != nil {
			return nil, unknown // no policy ever had this name
		}
		return policy.Unknown(ref.Name), unknown
	}
	if !r.allowInline {
		return nil, api.NewProblem(api.InvalidRequest, "this server does not allow limits inside a request; name a policy, or start the server with --allow-inline-limits")
	}
	return cached(r.inline, ref.Inline, policy.ParseInline)
}

func cached[T string | []byte](cache *lru.Cache[string, *policy.Set], text T, parse func(T) (*policy.Set, error)) (*policy.Set, *api.Problem) {
	if s, ok := cache.Get(string(text)); ok {
		return s, nil
	}
	s, err := parse(text)
	if err != nil {
		return nil, api.AsProblem(err)
	}
	if len(text) <= inlineCacheMax {
		cache.Add(strings.Clone(string(text)), s)
	}
	return s, nil
}

// check returns an error if an operation must not reach a log. unknown is the problem of its
// policy, if there is one. override means that set comes from an override.
//
// An operation with a request id or a session may be a retry. It must get its first answer,
// even if the policy was changed or deleted since. Only the shard knows that answer, so it
// checks the policy of these operations.
func check(op *api.Op, b *api.Batch, set *policy.Set, override bool, unknown *api.Problem) *api.Problem {
	mayRepeat := op.RequestID != "" || b.Session.Seq != 0
	err := op.Check()
	switch {
	case err != nil:
		return api.AsProblem(err)
	case op.RequestID != "" && !op.Kind.Charges():
		return api.NewProblem(api.InvalidRequest, "a %s takes no request_id", op.Kind)
	case b.Atomic && op.Kind != api.Take:
		return api.NewProblem(api.InvalidRequest, "an atomic batch holds takes only, not a %s", op.Kind)
	case b.Atomic && op.Overdraw:
		return api.NewProblem(api.InvalidRequest, "an atomic batch charges all takes or none, so they can't overdraw")
	case b.Atomic && op.Costs != "":
		return api.NewProblem(api.InvalidRequest, "takes in an atomic batch can't have costs; use cost")
	case b.NoReset && op.Kind == api.Reset:
		return api.NewProblem(api.Forbidden, "a reset needs the role %s", api.RoleWrite)
	case op.Kind.OnHold():
		return nil
	case unknown != nil && (!mayRepeat || set == nil):
		return unknown
	case (op.Kind == api.Take || op.Kind == api.Peek) && set.Enforcement == api.Enforce && op.Cost > set.MinBurst && !op.Overdraw && op.Costs == "" && !mayRepeat:
		source := "the policy"
		if override {
			source = "the key's override"
		}
		return api.NewProblem(api.CostExceedsBurst, "the cost is %d, but the smallest burst of %s is %d, so the take can never pass", op.Cost, source, set.MinBurst)
	}
	return nil
}

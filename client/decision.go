package client

import (
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// State describes a bucket. If a policy has several limits, the fields from LimitName to Per
// describe the tightest one: the one with the fewest tokens left relative to its burst, or after
// a denial the one with the longest wait.
//
// A time of more than 292 years is reported as the longest [time.Duration].
type State struct {
	Policy     string // "api", or "api:anonymous" with [Anonymous]; empty with inline limits
	Key        string
	LimitName  string
	Unit       string        // what a token stands for; usually empty
	Limit      int64         // the burst
	Remaining  int64         // whole tokens left
	Used       int64         // tokens used; set only by a peek, and may exceed Limit
	RetryAfter time.Duration // time until the same take fits the limit, if nobody else takes tokens; 0 if it fits now
	ResetAfter time.Duration // time until the bucket is full
	Window     time.Duration // length of the window, or time to refill an empty bucket; 0 for a concurrency limit
	Rate       int64         // tokens per Per; 0 for a concurrency limit
	Per        time.Duration // 0 for a calendar month and for a concurrency limit

	Overage    bool // see [LimitState]
	IsFixed    bool // see [LimitState]
	Unenforced bool // no limit denies anything: enforcement is shadow or off, or the key is exempt

	// Mode is the policy's mode: "strict", "leased" or "soft".
	Mode string
	// Source identifies what made the decision:
	//   - "store": the cluster.
	//   - "overflow": the cluster, using a shared overflow bucket.
	//   - "lease" or "soft": this client, which served the take from memory.
	//   - "open" or "local": the on_unavailable setting, because the cluster did not respond.
	//   - "off": nothing, because the policy is not enforced.
	//   - "override": an override that allows or denies all takes of the key.
	//   - "remembered": a denial that this client has cached; see [api.Policy.RememberDenials].
	Source string
	// PolicyRevision is the revision of the policy that was applied.
	PolicyRevision uint64
	// Limits lists every limit, in the policy's order. It is empty if there is only one, except
	// after a peek. For takes served from memory, it holds the values that the cluster last reported. These decisions
	// share the slice, so don't modify it.
	Limits []LimitState
	// Commit identifies the log entry of the decision. For a lease, this is the entry that granted it, and for
	// a soft bucket, the last sync. It is zero for "open" and "local".
	Commit api.Commit

	// Credits is the key's credit balance, and is valid only if HasCredits is true. The balance is included in the
	// Remaining of the limit with credits, so Remaining can exceed Limit, which may be 0.
	Credits    int64
	HasCredits bool // a limit has credits, and the cluster has answered

	// Budgets holds the state of each budget of a call with [Also], starting with the call's own policy and key. All
	// other fields, including Policy and Key, then describe the budget with the longest wait, or otherwise the tightest
	// budget.
	Budgets []State
}

// LimitState describes one of several limits in a [State].
type LimitState struct {
	Name       string
	Limit      int64
	Remaining  int64
	Used       int64 // only after a peek
	RetryAfter time.Duration
	ResetAfter time.Duration
	Window     time.Duration
	Unit       string // what a token stands for; usually empty
	Rate       int64
	Per        time.Duration
	Shadow     bool // the limit itself is in shadow mode, so it never denies
	Overage    bool // the limit allows takes even if Remaining is 0; see [api.Limit.Overage]
	IsFixed    bool // the limit is a fixed window
}

// Decision is the result of a take.
type Decision struct {
	Allowed bool // if false, nothing was charged, except with [Overdraw]
	State
	Cost      int64         // tokens requested, and charged if allowed
	Wait      time.Duration // wait this long before you use the tokens; 0 without [MaxWait]
	Shadowed  bool          // the take exceeds a limit that is not enforced; see [Client.Refund]
	Duplicate bool          // a replayed response; a node's own retry can set it, so never use it to skip work

	// ShadowedBy names the limit that would have denied the take, if that individual limit is in shadow mode. Unlike
	// other shadowed takes, such a take was charged.
	ShadowedBy string

	// Receipt records what the take charged and added to usage, so that a refund undoes exactly that, even in a later
	// window. See [Client.Refund] and [Client.RefundReceipt].
	//
	// It is set if the policy has keep or credits. It is also set for an allowed take with [MaxWait] that the cluster
	// decided in strict mode, but MaxWait doesn't add a receipt in leased or soft mode.
	Receipt string

	gates []api.Gate // for a line

	// For Refund.
	reserved    bool
	inline      string // JSON of inline limits
	costs       wire.Costs
	rememberFor time.Duration         // for the adapter
	lapsed      [wire.MaxBudgets]bool // the budgets that get nothing; see After
}

// BatchResult is the result of one request of a batch. If Err is not nil, ignore the Decision.
type BatchResult struct {
	Decision
	Err error
}

// RefundResult reports how many tokens a refund returned, and the bucket's state afterwards.
type RefundResult struct {
	State

	// Refunded is the number of tokens returned to the tightest limit or its credits, or deducted from its debt or
	// overage. Other limits and billed usage may change by more, so don't repeat a refund because it is 0.
	Refunded  int64
	Duplicate bool // the request id was seen before, and this repeats the original response
}

// fillLimits sets all fields of s that describe the policy's limits.
func (s *State) fillLimits(set *wire.LimitSet, r *wire.Result, kind wire.Kind) {
	binding := limitState(&set.Limits[r.BindingIndex], r.Limits[r.BindingIndex])
	s.describeLimit(set, &binding)
	s.Remaining, s.RetryAfter, s.ResetAfter = binding.Remaining, binding.RetryAfter, binding.ResetAfter
	s.Overage = binding.Overage
	s.Credits, s.HasCredits = r.Credits, r.HasCredits(set)
	if len(r.Limits) > 1 || kind == wire.Peek {
		s.Limits = limitStates(set, r.Limits)
	}
	if kind == wire.Peek {
		for i := range s.Limits {
			s.Limits[i].Used = r.Used(set, i)
		}
		s.Used = r.BindingUsed(set)
	}
}

// describeLimit sets the fields that are the same whether the cluster decided or the take was served from memory.
func (s *State) describeLimit(set *wire.LimitSet, binding *LimitState) {
	s.LimitName, s.Unit, s.IsFixed = binding.Name, binding.Unit, binding.IsFixed
	s.Limit, s.Window, s.Rate, s.Per = binding.Limit, binding.Window, binding.Rate, binding.Per
	s.Unenforced = set.Enforcement != wire.EnforceFully
}

func limitStates(set *wire.LimitSet, values []wire.LimitValues) []LimitState {
	limits := make([]LimitState, len(values))
	for i, v := range values {
		limits[i] = limitState(&set.Limits[i], v)
	}
	return limits
}

func limitState(l *wire.Limit, v wire.LimitValues) LimitState {
	return LimitState{
		Name: l.Name, Unit: l.Unit, Limit: l.Burst, Remaining: v.Remaining, Rate: l.Rate, Per: time.Duration(l.PerNS),
		RetryAfter: wire.FromMicros(v.RetryAfterUS), ResetAfter: wire.FromMicros(v.ResetAfterUS), Window: l.Window(),
		Shadow: l.Shadow, Overage: l.ReportsOverage, IsFixed: l.Algorithm.Traits().Calendar,
	}
}

// wasCharged reports whether a take without [Overdraw] has used up tokens.
func (d *Decision) wasCharged() bool {
	return isCounted(d.Source) && d.Allowed && (!d.Shadowed || d.ShadowedBy != "")
}

// isCounted reports whether an allowed take from this source is charged.
func isCounted(source string) bool {
	return source != api.SourceOff && source != api.SourceOpen && source != api.SourceOverride
}

// chargedCosts returns the costs of a charged take. A shadow limit that would have denied it has paid nothing.
func (d *Decision) chargedCosts() wire.Costs {
	if d.ShadowedBy == "" {
		return d.costs
	}
	costs := make(map[string]int64, len(d.Limits))
	for _, l := range d.Limits {
		costs[l.Name] = d.costs.Of(l.Name, d.Cost)
		if l.Shadow && l.RetryAfter > 0 {
			costs[l.Name] = 0
		}
	}
	return wire.NewCosts(costs)
}

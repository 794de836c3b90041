package check

import (
	"cmp"
	"fmt"
	"math"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/oracle"
	"github.com/rlstore/rlstore/internal/wire"
)

// Outcome is what a caller knows about its request.
type Outcome string

// The outcomes.
const (
	Done       Outcome = "done"        // Answer is set
	NotApplied Outcome = "not_applied" // nothing was applied
	Unknown    Outcome = "unknown"     // it may have been applied once, at any time after Call
)

// Op is a request and its answer. If a caller or the Go client sends a request again with the same id, all
// attempts are one Op.
type Op struct {
	Client int   // who sent it; only for messages
	Call   int64 // ns on the recorder's clock
	Return int64 // ns; Forever if there was no answer

	Kind      wire.Kind
	Policy    string
	Key       string
	Cost      int64 // for a lease, how many tokens the caller wants
	RequestID string
	MaxWaitMS int64 // of a take
	Overdraw  bool
	KeepUsage bool   // of a reset
	Receipt   string // of a refund, as text
	Priority  bool
	Grant     *wire.Grant // to add or void
	// Also has the further budgets of the request. Each is also in the history, with its own part of a receipt and of the
	// answer.
	Also []*Op
	// Costs overrides Cost for the named limits. Check supports it only for takes, refunds and imports.
	Costs map[string]int64
	// Hold is the 16-byte id of the hold. It is nil if the cluster chose it; then the answer has it.
	Hold           []byte
	Need           int64 // of a lease: the minimum number of tokens
	TTLMS          int64 // of the hold that it makes or renews; 0 means 30 s
	CancelOnExpiry bool  // of a reserve
	// Atomic is the number of an atomic batch, above 0. Its takes are in the order of the batch, with the same
	// Client, Call, Return and Outcome.
	Atomic int64
	// Greedy means that the caller takes as much as it can, so the cluster may reject it with too-many-requests.
	Greedy bool
	// Left means that the caller's context ended during a call of the Go client, which then undoes a hold by itself.
	Left bool
	// Stale means that a peek did not use the log.
	Stale bool
	// Node is the address of the only node that got the request, or "". If that node decides it from memory and then
	// dies, the cluster may never hear of it.
	Node string

	Outcome Outcome
	Code    api.Code // of the problem, if the outcome is not Done
	Answer  *oracle.Answer
}

// Budgets returns op and its further budgets.
func (op *Op) Budgets() []*Op { return append([]*Op{op}, op.Also...) }

// Forever is the Return of a request without an answer.
const Forever = math.MaxInt64

// Edit is a change of a policy.
type Edit struct {
	Call     int64
	Return   int64
	Name     string
	Policy   *api.Policy // as stored; nil for a deletion, or without an answer
	Outcome  Outcome
	Deletion bool
}

// History is everything that callers saw in a run.
type History struct {
	Ops        []*Op
	Edits      []*Edit
	Listings   []*Listing
	Statements []*Statement

	// Reported is a time by which all living processes had reported what they had served from memory, or 0.
	Reported int64
	// Started says when the last process of each node was started, by the node's address. The default is 0.
	Started map[string]int64
}

// Counts returns how many operations have each outcome, how many answers have each source, and how many
// listings there are.
func (h *History) Counts() map[string]int {
	counts := map[string]int{"listings": len(h.Listings), "statements": len(h.Statements)}
	for _, op := range h.Ops {
		counts[string(op.Outcome)]++
		if op.Outcome == Done && op.Grant != nil {
			counts[op.Kind.String()]++
		}
		if op.Outcome == Done && op.Also != nil && op.Answer.Allowed {
			counts["allowed with also"]++
		}
		if op.Code == api.TooManyRequests {
			counts["over quota"]++
		}
		if op.Outcome == Done && op.Answer.Source != "" {
			counts["from "+op.Answer.Source]++
		}
	}
	return counts
}

func (op *Op) String() string {
	id, until := "", "the end"
	if op.RequestID != "" {
		id = fmt.Sprintf(", id %q", op.RequestID)
	}
	if op.Return != Forever {
		until = time.Duration(op.Return).String()
	}
	return fmt.Sprintf("the %s of %d on %q under %s (client %d%s, %v to %s)",
		op.Kind, op.cost(), op.Key, op.Policy, op.Client, id, time.Duration(op.Call), until)
}

// malformed returns why the record makes no sense, or "".
func (op *Op) malformed() string {
	switch {
	case op.Outcome != Done && op.Outcome != NotApplied && op.Outcome != Unknown:
		return "its outcome is invalid"
	case op.Hold != nil && (len(op.Hold) != 16 || !op.Kind.MakesHold() && !op.Kind.ActsOnHold()),
		op.Hold == nil && (op.Kind == wire.Lease || op.Kind.ActsOnHold()):
		return "its hold is missing, unexpected, or not 16 bytes long"
	case op.Outcome != Done:
		return ""
	case op.Answer == nil:
		return "it is done, but has no answer"
	case op.offLog() && (op.Kind != wire.Take && op.Kind != wire.Refund || op.Atomic != 0) && !op.skipsLimits():
		return "only takes and refunds outside atomic batches can be decided without the log"
	case op.Answer.Commit == nil && !op.namesNoPlace() && !renews(op.Kind) && op.Kind != wire.ReleasePermit:
		return "it is done, but has no commit"
	case op.Return < op.Call || op.Return == Forever:
		return "it is done, but its return time is missing or too early"
	}
	return ""
}

// placed reports whether the answer names a place in a log.
func (op *Op) placed() bool {
	return op.Outcome == Done && op.Answer.Commit != nil && !op.namesNoPlace() && !op.offLog()
}

// namesNoPlace reports whether no answer to this kind of operation names a place.
func (op *Op) namesNoPlace() bool {
	return op.Kind == wire.Reset || op.Kind == wire.Unblock || op.Kind == wire.SetUsed || op.Kind.ChangesCredits()
}

// offLog reports whether the operation was decided without the log.
func (op *Op) offLog() bool {
	if op.Outcome != Done {
		return false
	}
	if a := op.Answer; op.skipsLimits() {
		return a.Commit == nil || a.Commit.Index == 0
	}
	return op.Answer.Source != "" && op.Answer.Source != api.SourceStore && !op.Answer.Overflowed()
}

// skipsLimits reports whether the answer says that enforcement is off, or that an override's action has decided.
func (op *Op) skipsLimits() bool {
	return op.Answer.Source == api.SourceOff || op.Answer.Source == api.SourceOverride
}

func renews(kind wire.Kind) bool { return kind == wire.RenewPermit || kind == wire.RenewReservation }

// ttl is the lifetime of the hold in milliseconds, with the default applied.
func (op *Op) ttl() int64 { return cmp.Or(op.TTLMS, 30_000) }

// costOf returns what op charges to one limit.
func (op *Op) costOf(limit string) int64 {
	if cost, ok := op.Costs[limit]; ok {
		return cost
	}
	return op.cost()
}

func (op *Op) cost() int64 {
	switch op.Kind {
	case wire.Take, wire.Refund, wire.Reserve, wire.Acquire:
		return max(op.Cost, 1)
	case wire.Lease, wire.Sync, wire.CommitHold:
		return op.Cost
	}
	return 0
}

func (op *Op) price() oracle.Price {
	return oracle.Price{Cost: op.cost(), Costs: string(wire.NewCosts(op.Costs))}
}

package check

import (
	"math"

	"github.com/rlstore/rlstore/api"
)

// Outcome is what a caller knows about its request.
type Outcome string

// The outcomes.
const (
	Done       Outcome = "done"        // Answer is set
	NotApplied Outcome = "not_applied" // nothing was applied
	Unknown    Outcome = "unknown"     // it may have been applied once, at any time after Call
)

// OpKind is what an operation does.
type OpKind string

// The kinds of operations.
const (
	Take    OpKind = "take"
	Peek    OpKind = "peek"
	Refund  OpKind = "refund"
	Reset   OpKind = "reset"
	Reserve OpKind = "reserve"
	Commit  OpKind = "commit" // of a reservation or a lease
	Cancel  OpKind = "cancel" // of a reservation or a lease
	Acquire OpKind = "acquire"
	Renew   OpKind = "renew" // of a permit
	Release OpKind = "release"
	Lease   OpKind = "lease"
	Sync    OpKind = "sync"
	Extend  OpKind = "extend" // renews a reservation
)

// Op is a request and its answer. If a caller or the Go client sends a request again with the same id, all
// attempts are one Op.
type Op struct {
	Client int   `json:"client"` // who sent it; only for messages
	Call   int64 `json:"call"`   // ns on the recorder's clock
	Return int64 `json:"return"` // ns; Forever if there was no answer

	Kind OpKind `json:"kind"`
	// Policy and Key can be empty for operations on existing holds.
	Policy    string `json:"policy"`
	Key       string `json:"key"`
	Cost      int64  `json:"cost,omitempty"` // for a lease, how many tokens the caller wants
	RequestID string `json:"request_id,omitempty"`
	MaxWaitMS int64  `json:"max_wait_ms,omitempty"` // of a take
	Overdraw  bool   `json:"overdraw,omitempty"`
	// Costs overrides Cost for the named limits. Check supports it only for takes.
	Costs map[string]int64 `json:"costs,omitempty"`
	// Hold is the 16-byte id of the hold. It is nil if the store chose it; then the answer has it.
	Hold           []byte `json:"hold,omitempty"`
	Need           int64  `json:"need,omitempty"`             // of a lease: the minimum number of tokens
	TTLMS          int64  `json:"ttl_ms,omitempty"`           // of a reserve, an acquire, a renew or an extend; 0 means 30 s
	CancelOnExpiry bool   `json:"cancel_on_expiry,omitempty"` // of a reserve
	// Atomic is the number of an atomic batch, above 0. Its takes are in the order of the batch, with the same
	// Client, Call, Return and Outcome.
	Atomic int64 `json:"atomic,omitempty"`
	// Greedy means that the caller takes as much as it can, so the store may reject it with too-many-requests.
	Greedy bool `json:"greedy,omitempty"`
	// Stale means that a peek did not use the log.
	Stale bool `json:"stale,omitempty"`

	Outcome Outcome  `json:"outcome"`
	Code    api.Code `json:"code,omitempty"` // of the problem, if the outcome is not Done
	Answer  *Answer  `json:"answer,omitempty"`
}

// Forever is the Return of a request without an answer.
const Forever = math.MaxInt64

// Answer is the store's answer. It has the fields of the HTTP API.
type Answer struct {
	Allowed      bool             `json:"allowed,omitempty"`
	Limit        int64            `json:"limit"`
	Remaining    int64            `json:"remaining"`
	RetryAfterMS int64            `json:"retry_after_ms"`
	ResetAfterMS int64            `json:"reset_after_ms"`
	Limits       []api.LimitState `json:"limits,omitempty"`
	WaitMS       int64            `json:"wait_ms,omitempty"`
	Shadowed     bool             `json:"shadowed,omitempty"`
	Refunded     int64            `json:"refunded,omitempty"` // of a refund
	Granted      int64            `json:"granted,omitempty"`  // of a lease
	Hold         []byte           `json:"hold,omitempty"`     // id of a new reservation or permit
	Duplicate    bool             `json:"duplicate,omitempty"`
	Revision     uint64           `json:"policy_revision"`
	// Source says how a take was decided; "" means store. If it was spent from a lease, Commit is the place of
	// the lease.
	Source string `json:"source,omitempty"`
	// Of a commit or a cancel: the final cost, what was returned, and what was charged in addition.
	Committed int64 `json:"committed,omitempty"`
	Given     int64 `json:"given,omitempty"`
	Charged   int64 `json:"charged,omitempty"`
	// Commit is nil for a reset, and can be nil for a renew, an extend or a release.
	Commit *api.Commit `json:"commit,omitempty"`
}

// Edit is a change of a policy.
type Edit struct {
	Call     int64       `json:"call"`
	Return   int64       `json:"return"`
	Name     string      `json:"name"`
	Policy   *api.Policy `json:"policy,omitempty"` // as stored; nil for a deletion, or without an answer
	Outcome  Outcome     `json:"outcome"`
	Deletion bool        `json:"deletion,omitempty"`
}

// History is everything that callers saw in a run.
type History struct {
	Ops   []Op
	Edits []Edit
}

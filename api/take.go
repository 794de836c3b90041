package api

// TakeRequest is the body of POST /v1/take, and one element of a batch.
type TakeRequest struct {
	Policy    string           `json:"policy,omitempty"`
	Limits    []Limit          `json:"limits,omitempty"` // instead of Policy
	Key       string           `json:"key"`
	Anonymous bool             `json:"anonymous,omitempty"` // the caller is unidentified; the key may be its IP address
	Cost      *int64           `json:"cost,omitempty"`      // nil means 1
	Costs     map[string]int64 `json:"costs,omitempty"`     // instead of Cost, for the limits with these names
	RequestID string           `json:"request_id,omitempty"`
	MaxWaitMS int64            `json:"max_wait_ms,omitempty"`
	Overdraw  bool             `json:"overdraw,omitempty"` // charge the take even if it is denied
	Also      []Budget         `json:"also,omitempty"`     // further budgets; all are charged, or none
	Priority  bool             `json:"priority,omitempty"` // it may use [Limit.Headroom]

	// RepeatedDenials reports how often the sender has denied this key by itself; see [Decision.RememberDenialMS].
	RepeatedDenials int64 `json:"repeated_denials,omitempty"`
}

// Budget names a further policy and key that a request must fit. All keys of a request need the same [Tag].
type Budget struct {
	Policy string `json:"policy"`
	Key    string `json:"key"`
}

// MaxAlso is how many further budgets a request may have.
const MaxAlso = 7

// DisposableID begins a request id that must not keep a take from being decided by a lease or a soft bucket. If one
// decides it, a retry is charged again. A shard that is short of memory remembers such an id for only 30 seconds.
const DisposableID = "disposable:"

// BatchRequest is the body of POST /v1/take/batch.
type BatchRequest struct {
	Atomic   bool          `json:"atomic,omitempty"`
	Requests []TakeRequest `json:"requests"`
}

// KeyRequest is the body of POST /v1/unblock, and of a peek at one key.
type KeyRequest struct {
	Policy    string  `json:"policy,omitempty"`
	Limits    []Limit `json:"limits,omitempty"`
	Key       string  `json:"key"`
	Anonymous bool    `json:"anonymous,omitempty"` // the caller is unidentified; the key may be its IP address
}

// PeekRequest is the body of POST /v1/peek.
type PeekRequest struct {
	KeyRequest
	Also     []Budget `json:"also,omitempty"` // see [TakeRequest]
	Priority bool     `json:"priority,omitempty"`
}

// RefundRequest is the body of POST /v1/refund.
type RefundRequest struct {
	Policy    string           `json:"policy,omitempty"`
	Limits    []Limit          `json:"limits,omitempty"`
	Key       string           `json:"key"`
	Anonymous bool             `json:"anonymous,omitempty"` // the caller is unidentified; the key may be its IP address
	Cost      *int64           `json:"cost,omitempty"`      // nil means 1
	Costs     map[string]int64 `json:"costs,omitempty"`     // instead of Cost, for the limits with these names
	RequestID string           `json:"request_id,omitempty"`
	Also      []Budget         `json:"also,omitempty"` // see [TakeRequest]
	Priority  bool             `json:"priority,omitempty"`

	// Receipt is [Decision.Receipt]. The refund then undoes only that take, and all of it unless it has Cost or Costs.
	Receipt string `json:"receipt,omitempty"`
}

// ResetRequest is the body of POST /v1/reset.
type ResetRequest struct {
	KeyRequest
	KeepUsage bool `json:"keep_usage,omitempty"` // only fill the limits
}

// State is the state of a bucket. Limit, Remaining, RetryAfterMS and ResetAfterMS describe the binding limit:
// after a denial, the one with the longest wait; otherwise, the one with the smallest fraction of its burst
// left.
type State struct {
	Policy       string `json:"policy"`
	Key          string `json:"key"`
	Limit        int64  `json:"limit"`             // the burst
	Remaining    int64  `json:"remaining"`         // whole tokens left, rounded down; never negative
	RetryAfterMS int64  `json:"retry_after_ms"`    // when to retry a denied take, rounded up; 0 if it would be allowed now
	ResetAfterMS int64  `json:"reset_after_ms"`    // time until the bucket is full, rounded up
	Unit         string `json:"unit,omitempty"`    // what a token stands for, if the policy says so
	Used         *int64 `json:"used,omitempty"`    // only in a peek or an explanation; may exceed Limit
	Credits      *int64 `json:"credits,omitempty"` // the balance, if a limit has credits; its Remaining includes them

	Mode           string       `json:"mode"`   // strict, leased or soft
	Source         string       `json:"source"` // what made the decision, such as [SourceStore]
	PolicyRevision uint64       `json:"policy_revision"`
	Limits         []LimitState `json:"limits,omitempty"` // all limits, if there are several; always in a peek
	Commit         Commit       `json:"commit"`

	// These are the policy's [Policy.OnUnavailable] and [Policy.OnUnavailableFor], so that a client can apply them if no
	// node answers. Only a decision has them, unless the rule is closed. An edge doesn't know them under [SourceOverride].
	OnUnavailable      string `json:"on_unavailable,omitempty"`
	OnUnavailableForMS int64  `json:"on_unavailable_for_ms,omitempty"`

	// Budgets has the state of each budget if the request has several, with its own first. The other fields then
	// describe the one with the longest wait, or else the tightest one.
	Budgets []State `json:"budgets,omitempty"`
}

// Values of [State.Source]: what made the decision.
const (
	SourceStore = "store"
	SourceLease = "lease"
	SourceSoft  = "soft"
	SourceOpen  = "open"
	SourceLocal = "local"
	SourceOff   = "off" // enforcement is off

	SourceOverride = "override" // an override with an action

	SourceRemembered = "remembered" // a process has repeated the store's denial; see [Policy.RememberDenials]

	SourceOverflow = "overflow" // the store, using a shared bucket because it had no room for a new one
)

// LimitState is the state of one limit of a bucket.
type LimitState struct {
	Name         string `json:"name"`
	Limit        int64  `json:"limit"`
	Remaining    int64  `json:"remaining"`
	RetryAfterMS int64  `json:"retry_after_ms"`
	ResetAfterMS int64  `json:"reset_after_ms"`
	Unit         string `json:"unit,omitempty"`
	Used         *int64 `json:"used,omitempty"`   // see [State.Used]
	Held         *int64 `json:"held,omitempty"`   // only in a peek with ?held=true: the tokens of open reservations
	Shadow       bool   `json:"shadow,omitempty"` // the limit's own enforcement is shadow
}

// Names of limits that no policy has. A response lists one of them after the policy's limits, with a size of 0, if
// the key is denied whatever its bucket holds.
const (
	BlockLimit = "(block)" // see [Policy.BlockFor]
	DenyLimit  = "(deny)"  // see [ActionDeny]
	PauseLimit = "(pause)" // see [PauseRequest]; its ResetAfterMS is the rest of the pause
)

// IsStandIn reports whether a limit in a response stands for a block, a deny or a pause.
func IsStandIn(limit string) bool {
	return limit == BlockLimit || limit == DenyLimit || limit == PauseLimit
}

// Commit identifies the log entry behind a decision.
type Commit struct {
	Shard  uint32 `json:"shard"`
	Index  uint64 `json:"index"`   // of the log entry
	Offset uint32 `json:"offset"`  // of the operation in the entry, from 0
	TimeNS uint64 `json:"time_ns"` // cluster time of the shard in nanoseconds
}

// Decision is the result of a take.
type Decision struct {
	Allowed bool `json:"allowed"`
	State
	WaitMS    int64 `json:"wait_ms"`   // wait this long before you proceed
	Shadowed  bool  `json:"shadowed"`  // allowed only because enforcement is shadow
	Duplicate bool  `json:"duplicate"` // this repeats the first decision for the same request id

	// ShadowedBy names a limit that would have denied the take, if only that limit's enforcement is shadow. Unlike
	// other shadowed takes, this one was charged.
	ShadowedBy string `json:"shadowed_by,omitempty"`

	// Receipt says what the take has charged and recorded, for [RefundRequest]. A take has one if its policy has keep
	// or credits. So does an allowed take with max_wait_ms, if the store has decided it in strict mode.
	// In leased and soft mode, waiting gives a take no receipt.
	Receipt string `json:"receipt,omitempty"`

	// RememberDenialMS is for how long at most a client may repeat this denial; see [Policy.RememberDenials].
	RememberDenialMS int64 `json:"remember_denial_ms,omitempty"`

	// Refills lets a client with a backlog tell how long that will take. Only a take with a wait has them.
	Refills []Refill `json:"refills,omitempty"`
	// Gates are the limits that can deny the request, in all its budgets. Only a take that may wait, a reservation and a
	// permit have them. If the list is empty but not nil, no limit can deny.
	Gates []Gate `json:"gates,omitzero"`

	// Headers are what middleware should send to its own caller. Only a request with [HeaderHeaders] gets them.
	Headers map[string]string `json:"headers,omitempty"`
	// Tightest comes with Headers, if they describe a limit.
	Tightest *TightestLimit `json:"tightest,omitempty"`
}

// Refill describes one of the limits that can deny a take, in the take's own budget.
type Refill struct {
	Name     string `json:"name"`
	Limit    int64  `json:"limit"`
	WindowMS int64  `json:"window_ms"` // the time in which it gains Limit tokens, rounded down
}

// Gate describes a limit that can deny a request, for a client that has a backlog.
type Gate struct {
	Name         string `json:"name"`
	Budget       int    `json:"budget,omitempty"` // 0 is the request's own
	Algorithm    string `json:"algorithm"`        // a first_use_window is reported as a fixed_window
	Closed       bool   `json:"closed,omitempty"` // it denies every cost above 0
	Limit        int64  `json:"limit"`
	Remaining    int64  `json:"remaining"`
	WindowUS     int64  `json:"window_us"` // the time in which it gains Limit tokens; 0 for permits, and with credits left
	RetryAfterMS int64  `json:"retry_after_ms"`
	ResetAfterMS int64  `json:"reset_after_ms"`
}

// TightestLimit is what the X-RateLimit headers say about a decision, or would say if its policy asked for them.
// Middleware needs it to choose between several decisions about one request.
type TightestLimit struct {
	Limit        int64  `json:"limit"`
	Remaining    int64  `json:"remaining"`
	ResetSeconds int64  `json:"reset_seconds"` // until it is full, or after a denial until the take would pass
	ResetAt      int64  `json:"reset_at"`      // the same as a Unix time
	Unit         string `json:"unit,omitempty"`
	Unenforced   bool   `json:"unenforced,omitempty"` // it denies nothing for now
}

// BatchResult is one result of a batch: a decision or an error.
type BatchResult struct {
	*Decision
	Error *Problem `json:"error,omitempty"`
}

// BatchResponse is the response to a [BatchRequest], in the same order.
type BatchResponse struct {
	Results []BatchResult `json:"results"`
}

// PeekResponse is the response to POST /v1/peek.
type PeekResponse struct {
	State
	AgeMS *int64 `json:"age_ms,omitempty"` // with ?consistency=stale: time since the node last heard from the leader
}

// RefundResponse is the response to POST /v1/refund. It holds the state after the refund.
type RefundResponse struct {
	State
	Refunded  int64 `json:"refunded"` // tokens returned to the binding limit or its credits, or off its debt or overage
	Duplicate bool  `json:"duplicate"`
}

// ResetResponse is the response to POST /v1/reset.
type ResetResponse struct {
	Reset bool `json:"reset"`
}

// PauseRequest is the body of POST /v1/pause. Until the pause ends, the key's takes, reservations and permits are denied, but a take
// that may wait gets a turn after it.
type PauseRequest struct {
	KeyRequest
	Duration string `json:"duration"` // 1ms to 24h, such as "20s"
}

// PauseResponse is the response to POST /v1/pause.
type PauseResponse struct {
	PausedForMS int64 `json:"paused_for_ms"` // more than the duration if the key had a longer pause
}

// UnblockResponse is the response to POST /v1/unblock.
type UnblockResponse struct {
	Unblocked bool `json:"unblocked"` // always true: the key is not blocked now, whether or not it was
}

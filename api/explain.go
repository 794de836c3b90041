package api

// ExplainRequest is the body of POST /v1/explain. It describes a take without performing it.
type ExplainRequest struct {
	Policy    string `json:"policy"`
	Key       string `json:"key"`
	Cost      *int64 `json:"cost,omitempty"` // nil means 1
	Anonymous bool   `json:"anonymous,omitempty"`
	Priority  bool   `json:"priority,omitempty"`
	// Fallback says that the key stands in for a customer's missing one. The request then fails with [KeyRequired] if
	// the policy has keep and no anonymous section.
	Fallback bool `json:"fallback,omitempty"`
}

// Explanation is the response to an [ExplainRequest]. It says whether the take would be allowed now, and why.
type Explanation struct {
	Passes  bool   `json:"passes"` // the limits allow the take, whatever the enforcement
	Cost    int64  `json:"cost"`
	State          // always lists all limits; RetryAfterMS is 0 if the take can never be allowed
	Binding string `json:"binding"` // name of the binding limit

	BlockedForMS int64 `json:"blocked_for_ms,omitempty"` // until the key's block ends; see [Policy.BlockFor]
	PausedForMS  int64 `json:"paused_for_ms,omitempty"`  // until the key's pause ends, unless it is also blocked

	Override *Override `json:"override"` // the override that applies to the key, or null

	Ban *Override `json:"ban,omitempty"` // the ban that covers the key; takes precedence over Override

	// Bans lists all bans that cover the key, narrowest first. The first entry is Ban.
	Bans []Override `json:"bans,omitempty"`

	// LimitsFrom is the override that still supplies the key's limits while a temporary allow or deny covers it, if
	// any.
	LimitsFrom *Override `json:"limits_from,omitempty"`

	// Wider lists the pattern and network overrides that also match the key but lose to Override, in order of
	// precedence.
	Wider []Override `json:"wider,omitempty"`
	// BillingDay is the day on which the key's monthly windows start, or 0 if its overrides don't set one.
	BillingDay int64 `json:"billing_day,omitempty"`

	Plan string `json:"plan,omitempty"` // the plan that Override assigns

	// Headroom maps limit names to the number of tokens reserved for priority requests.
	Headroom map[string]int64 `json:"headroom,omitempty"`

	// Overage names the limits that never deny, because they have [Limit.Overage].
	Overage []string `json:"overage,omitempty"`
	// CreditLimit names the limit whose Remaining includes the credits, if there is one.
	CreditLimit string `json:"credit_limit,omitempty"`
	// Debt is what the key owes, if a limit has credits; see [CreditList.Debt].
	Debt int64 `json:"debt,omitempty"`

	Headers []string `json:"headers,omitempty"` // see [Policy.Headers]
	Check   *Check   `json:"check,omitempty"`   // see [Policy.Check]

	Enforcement        string `json:"enforcement"`         // in effect: the more lenient of the next two
	PolicyEnforcement  string `json:"policy_enforcement"`  // from the policy
	ClusterEnforcement string `json:"cluster_enforcement"` // cluster-wide

	Slot   uint16  `json:"slot"`
	Shard  uint32  `json:"shard"`
	Leader *string `json:"leader"` // node ID, or null if there is no leader
}

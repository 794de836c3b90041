// Package formats is the single table of what each format changes. Other code checks whether a format has a [Rule] and
// never compares format numbers directly, which internal/test/lint enforces.
//
// A released rule never moves to another format. docs/decisions/0021-formats.md says how to add a format.
package formats

// A Rule is a feature or a behavior that a format has introduced, and that all later ones have. Its value is that format.
type Rule uint8

// First is the format of a new log. Where a message or a file has no format, it has this one.
const First = 1

// Served is the oldest format in which a node serves requests. A cluster with an older one raises itself to it first, so
// code above the log needs no checks for the rules up to here. The state machines still apply every format.
const Served Rule = 11

// Format 2, released with 0.2.0.
const (
	// EditsOnDenial: a denied take also switches a bucket to an edited policy.
	EditsOnDenial Rule = 2
	// FormatInNodeFile: node.json has the cluster's format.
	FormatInNodeFile Rule = 2
)

// Format 3, released with 0.3.0.
const (
	// ExactLevels: a sliding window remembers when its tokens were taken, an edit leaves a bounded debt, and a calendar
	// window doesn't begin twice.
	ExactLevels Rule = 3
	// IdleEdits: a peek switches a bucket to new numbers, so that an edit reaches idle buckets.
	IdleEdits Rule = 3
	// WholeOverdraws: the wait after an overdraw is for its whole cost, not for at most the smallest burst.
	WholeOverdraws Rule = 3
	// SettledInTokens: the end of a reservation never describes a concurrency limit if there is another one.
	SettledInTokens Rule = 3
	// SweepGrace: a full bucket stays for a moment after it was used.
	SweepGrace Rule = 3
	// DisposableIDs: a shard that is short of memory forgets disposable request ids early.
	DisposableIDs Rule = 3
	// Usage: keep, starts_on, imports, and peeks that ask what was used.
	Usage Rule = 3
	// Blocks: block_for.
	Blocks Rule = 3
	// Actions: overrides that allow or deny all takes.
	Actions Rule = 3
	// ShadowLimits: a limit has an enforcement of its own.
	ShadowLimits Rule = 3
	// NetworkOverrides: an override can name a network.
	NetworkOverrides Rule = 3
	// OverrideEdits: one command changes many overrides.
	OverrideEdits Rule = 3
	// CheckField: a policy has the field check.
	CheckField Rule = 3
	// TokenBackups: a backup can contain access tokens.
	TokenBackups Rule = 3
)

// Format 4, released with 0.4.0.
const (
	// Ledger: usage, blocks and warnings are in a ledger, not in hidden buckets. Usage is what the caller has stated.
	Ledger Rule = 4
	// ExtendedOps: operations can have receipts, priority, budgets and the time of a sync. They can unblock a key and
	// change credits.
	ExtendedOps Rule = 4
	// ExtendedSets: limits can have credits, headroom and several warnings. An override inherits those, and the meters.
	ExtendedSets Rule = 4
	// SharedSets: sets of limits are identified by their content, and whatever uses one stores the revision.
	SharedSets Rule = 4
	// ParkedLevels: a key keeps the level of a limit that it has lost.
	ParkedLevels Rule = 4
	// ExactWaits: a full sliding window merges its oldest takes rather than others, which would lengthen a wait.
	ExactWaits Rule = 4
	// DenialWarnings: a denial counts as 100% for warn_at, and a key under an action gets no warnings.
	DenialWarnings Rule = 4
	// ExemptRefunds: a refund without a receipt does nothing while takes charge nothing.
	ExemptRefunds Rule = 4
	// KeysInBurstErrors: if a cost in an atomic batch, or for a budget, exceeds a burst, the error names its key.
	KeysInBurstErrors Rule = 4
	// Splits: shards fork, replicas move, and a slot can be set apart. A shard knows whose keys have overflowed.
	Splits Rule = 4
	// TimelyRestores: time passes while a restore uploads, a restore keeps leases, and a catalog's backup is up to date.
	TimelyRestores Rule = 4
	// ErasedSpans: a shard remembers the time that a restore or a loss of power has erased.
	ErasedSpans Rule = 4
	// Webhooks: warnings wait in their shard's outbox.
	Webhooks Rule = 4
	// Purges: a policy can be deleted with all its state.
	Purges Rule = 4
	// Plans: a policy has plans, which overrides name.
	Plans Rule = 4
	// ManyOverrides: there can be two million overrides, and a snapshot packs them.
	ManyOverrides Rule = 4
	// ScopedConditions: a conditional edit can ignore changes to other parts of its policy.
	ScopedConditions Rule = 4
	// RevokedTokens: the catalog remembers revoked tokens, so that a restore doesn't bring them back.
	RevokedTokens Rule = 4
)

// Format 5, released with 0.5.0.
const (
	// Postings: each token that is served is posted to one window, and paid in one way. A refund comes off that window.
	Postings Rule = 5
	// SealedReceipts: the cluster seals its receipts with the cluster's secret, and each refunds its take once. A
	// commit has one.
	SealedReceipts Rule = 5
	// PlansBeneathActions: under a temporary action, a key keeps the limits of its plan.
	PlansBeneathActions Rule = 5
	// Cancels: the catalog commits to a split before its fork. Until then, the split can be canceled, and so can a restore.
	// Neither keeps the other out.
	Cancels Rule = 5
	// KeptRoom: a move that nobody has asked for never lowers a shard's share of bucket-memory.
	KeptRoom Rule = 5
	// Overage: a limit can serve beyond its allowance and its credits.
	Overage Rule = 5
	// Bans: an override with the action ban lies above all others, and no other write touches it.
	Bans Rule = 5
	// Layers: a temporary action leaves everything beneath it, a trial can set the plan that follows, and a write says what it
	// has replaced.
	Layers Rule = 5
	// BillingDays: a key keeps its billing day unless a plan names another. If it moves, tokens count until their own window ends.
	BillingDays Rule = 5
	// ClosedLimits: a plan can give a limit the rate 0, which denies the takes that cost something of it.
	ClosedLimits Rule = 5
	// TrueWarnings: a denial counts as 100% only near the limit, and a threshold warns again only if the key has been below it.
	TrueWarnings Rule = 5
	// DividedAnswers: request ids and sessions know their slots. A fork divides them and the settled holds, and doesn't copy them.
	DividedAnswers Rule = 5
	// RecalledAnswers: a retry finds its answer after its policy has gained or lost a pool, or a fork has divided its batch.
	RecalledAnswers Rule = 5
	// SharedRetryMemory: more than three shards share the memory for request ids, sessions and holds.
	SharedRetryMemory Rule = 5
	// FreedInNodeFile: node.json says how much disk space a node has freed by dropping replicas.
	FreedInNodeFile Rule = 5
)

// Format 6, released with 0.6.0.
const (
	// LongWindows: a sliding window remembers 128 times, and no take that waits exceeds it.
	LongWindows Rule = 6
	// Turns: a take that waits obeys its key's token buckets when it goes ahead, and has a receipt that frees its turn.
	Turns Rule = 6
	// Pauses: a key can be paused.
	Pauses Rule = 6
	// BriefDenials: a request id forgets a denial that has charged nothing once its wait is over.
	BriefDenials Rule = 6
	// AutoRepair: the catalog has that setting, its last repair, and when its cluster was created.
	AutoRepair Rule = 6
	// RoomOfThree: one or two shards together have as much memory for request ids, sessions and holds as three.
	RoomOfThree Rule = 6
	// Stretches: a return doesn't reach what was paid before a top-up or a larger plan, and an import keeps how a row was paid.
	Stretches Rule = 6
	// CommittedWarnings: warnings count what was committed in this period, or of a pack if the key has no allowance.
	CommittedWarnings Rule = 6
	// Until: an override can end at a time of day, and a plan that ends by itself can begin a new period.
	Until Rule = 6
)

// Format 7, released with 0.7.0.
const (
	// UnixReset: a policy's headers can have x-ratelimit-unix.
	UnixReset Rule = 7
	// CommitsInNewRows: if the row of a reservation is gone, the receipt of its commit names the row that has the extra cost.
	CommitsInNewRows Rule = 7
	// ChargesAmongTurns: while takes wait, a refund returns what no turn needs, and the turns don't count as debt.
	ChargesAmongTurns Rule = 7
	// RememberedDenials: a policy can have remember_denials, and a take can report the denials that its sender has repeated.
	RememberedDenials Rule = 7
)

// Format 8, released with 0.10.0.
const (
	// FirstUseWindows: a limit can have the algorithm first_use_window.
	FirstUseWindows Rule = 8
	// SyncCosts: a sync can charge some limits less than its cost.
	SyncCosts Rule = 8
	// HiddenHeaders: a policy's headers can be none.
	HiddenHeaders Rule = 8
	// EstimatesInWindows: an open reservation delays no warning once a sliding or first-use window stops counting it.
	EstimatesInWindows Rule = 8
)

// Format 9, released with 0.11.0.
const (
	// NamedKeys: a key with limits or a plan of its own ignores max_keys and its policy's share of the memory.
	NamedKeys Rule = 9
	// OpenPools: a policy with a pool can have on_unavailable: open.
	OpenPools Rule = 9
	// KeptEnds: overrides, imports and shorter periods don't put off the end of a first-use window.
	KeptEnds Rule = 9
	// NetworkKeys: check.key can have the source network.
	NetworkKeys Rule = 9
)

// Format 10, released with 0.16.0.
const (
	// FileOverrides: custom limits, an allow and a deny can be from a file, as plans and bans can.
	FileOverrides Rule = 10
	// LimitsInHistory: a policy's history has the custom limits that a change of one override has set.
	LimitsInHistory Rule = 10
)

// Format 11, released with 0.17.0.
const (
	// Terms: a plan, a trial, a contract, boosts and actions are separate layers, and a removal can name one of them.
	Terms Rule = 11
	// NamedTags: the key {acme} counts as named, like [NamedKeys], if the pattern {acme}* has limits or a plan.
	NamedTags Rule = 11
	// BulkChanges: expiries and the batches of a long list don't push manual changes out of a policy's history.
	BulkChanges Rule = 11
)

// Format 12, released with 0.18.0.
const (
	// RepeatedPlans: assigning the same plan again keeps the trial, the contract and the boosts, even if the plan is
	// empty.
	RepeatedPlans Rule = 12
	// TagDenies: a deny on a tag also covers the keys that have their own plan, trial or contract.
	TagDenies Rule = 12
	// LateBillingDays: a plan also begins a new period if it moves the billing day to one of the last three days.
	LateBillingDays Rule = 12
)

// Format 13, released with 0.19.0.
const (
	// FullMonths: tokens from before a move of the billing day stop counting on the key's next billing day, and
	// the thresholds that they have reached can warn again.
	FullMonths Rule = 13
	// DaysBeneathTrials: a plan's new billing day also begins a period while a trial covers the plan.
	DaysBeneathTrials Rule = 13
)

// In reports whether a format has the rule.
func (r Rule) In(format uint8) bool { return format >= uint8(r) }

// Since returns the first format that has the rule.
func (r Rule) Since() uint8 { return uint8(r) }

// OfSets returns the first format in which a set of limits has the same rules as in the given one. A bucket keeps the
// rules of its set until it is next used.
func OfSets(format uint8) uint8 {
	switch {
	case FullMonths.In(format):
		return FullMonths.Since()
	case Turns.In(format):
		return Turns.Since()
	case Postings.In(format):
		return Postings.Since()
	case SharedSets.In(format):
		return SharedSets.Since()
	case ExactLevels.In(format):
		return ExactLevels.Since()
	}
	return First
}

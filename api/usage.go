package api

import "time"

// Values of [UsageQuery.Window], besides a date or a time.
const (
	WindowCurrent  = "current"
	WindowPrevious = "previous"
	WindowAll      = "all" // the current window, all kept windows, and future windows with waiting takes
)

// Bounds of GET and POST /v1/usage.
const (
	DefaultUsageRows = 1000
	MaxUsageRows     = 100_000 // in JSON; CSV has no limit
	MaxKeep          = 1000    // finished windows of one limit
)

// MediaCSV in the Accept header makes GET /v1/usage stream all rows.
const MediaCSV = "text/csv"

// HeaderEndedBy is [UsageList.EndedBy] in a CSV response, in RFC 3339.
const HeaderEndedBy = "X-Rlstore-Ended-By"

// HeaderIncomplete appears in a CSV response once for each sentence of [UsageList.Incomplete].
const HeaderIncomplete = "X-Rlstore-Incomplete"

// OverflowKey is the key of a row for tokens that were charged to overflow buckets. It may contain any key's tokens,
// so among the key filters only [UsageQuery.Key] excludes it.
const OverflowKey = "(overflow)"

// UsageQuery selects the rows of GET /v1/usage. Only Policy is required.
type UsageQuery struct {
	Policy    string
	LimitName string // "" means all limits
	Prefix    string // of the keys
	Key       string // only this key; "" means all keys
	Tag       string // only keys with this tag; see [Tag]
	Search    string // only keys that contain this text, in any case
	Above     string // only rows that have used more than this share of their limit, such as "80%"
	Window    string // "" means WindowCurrent; or a date or time inside the window, such as "2026-11-05"
	Limit     int    // how many rows; 0 means DefaultUsageRows for WindowCurrent in JSON, and otherwise all or an error
	Wide      bool   // CSV gets included, from_credits, owed and overage even if the policy has no credits or overage

	// EndedAfter and EndedBy are an alternative to Window. Each is a date or time, and together they select the
	// finished windows that ended after EndedAfter and no later than EndedBy, which defaults to now. A recurring job
	// that passes [UsageList.EndedBy] as its next EndedAfter receives each row once. Such a query fails with
	// [Conflict] if rows are no longer kept, or exceed Limit or, in JSON, MaxUsageRows.
	EndedAfter, EndedBy string
}

// Usage is what one key has used of one limit in one window.
type Usage struct {
	Key       string `json:"key"`
	LimitName string `json:"limit_name"`
	Used      int64  `json:"used"` // may exceed Limit
	Limit     int64  `json:"limit"`

	// Unconfirmed is the number of leased tokens whose use has not been reported, for example because the process was
	// killed. They are not included in Used.
	Unconfirmed int64 `json:"unconfirmed,omitempty"`

	// The next four fields break down how Used was paid, and add up to it. A row from before format 5 has only
	// FromCredits.
	Included    int64 `json:"included,omitempty"`     // covered by the limit's allowance
	FromCredits int64 `json:"from_credits,omitempty"` // paid by credit grants
	Owed        int64 `json:"owed,omitempty"`         // debt that later grants or allowances will pay
	Overage     int64 `json:"overage,omitempty"`      // not covered by anything; rlstore won't collect it

	// WindowStart and WindowEnd are set only for a fixed_window limit. The end is exclusive.
	WindowStart *time.Time `json:"window_start"`
	WindowEnd   *time.Time `json:"window_end"`

	Overflow bool `json:"overflow,omitempty"` // see OverflowKey; Limit is 0
}

// HasParts reports whether Included, FromCredits, Owed and Overage add up to Used. A limit without keep or credits
// doesn't record that breakdown.
func (u *Usage) HasParts() bool { return u.Included+u.FromCredits+u.Owed+u.Overage == u.Used }

// UsageList is the response to GET /v1/usage, with the largest share of a limit first.
type UsageList struct {
	Usage []Usage `json:"usage"`
	Total int     `json:"total"` // how many rows match, including those beyond the query's limit

	// EndedBy is the upper bound that was applied to the rows' window ends. It is set if the query has EndedAfter or
	// EndedBy.
	EndedBy *time.Time `json:"ended_by,omitempty"`

	// Incomplete explains why rows may be missing or too low, with one sentence per reason. A key's tokens may be in
	// overflow. A query by key or tag may have skipped an unavailable shard; with EndedAfter or EndedBy, it fails.
	Incomplete []string `json:"incomplete,omitempty"`
}

// UsageImport is the body of POST /v1/usage. It sets the usage of the current window.
type UsageImport struct {
	Policy string     `json:"policy"`
	Usage  []UsageRow `json:"usage"`             // 1 to MaxBatch rows
	DryRun bool       `json:"dry_run,omitempty"` // only check the rows
}

// UsageRow is one row of a [UsageImport].
type UsageRow struct {
	Key       string `json:"key"`
	LimitName string `json:"limit_name,omitempty"` // required if the key has several limits
	Used      int64  `json:"used"`
}

// CheckImportedCount returns a problem if an import would set a row's usage below the amount that credits have already
// paid.
func CheckImportedCount(used, fromCredits int64) *Problem {
	if used >= fromCredits {
		return nil
	}
	return NewProblem(InvalidRequest, "used is %d, but credits have paid %d in this window, and an import keeps that; "+
		"to give credits back, refund the tokens or add a grant", used, fromCredits)
}

// UsageImportResult is the response to a [UsageImport]. If a row is invalid, no row is imported.
type UsageImportResult struct {
	Imported int             `json:"imported"`
	Errors   []UsageRowError `json:"errors"`
}

// UsageRowError says why a row of a [UsageImport] has failed.
type UsageRowError struct {
	Index int      `json:"index"` // in UsageImport.Usage
	Error *Problem `json:"error"`
}

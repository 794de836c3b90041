package fsm

import (
	"context"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/internal/policy"
)

// UsageStripes is the number of parts in which usage is read. A key is in the same stripe on all replicas, and after a fork.
const UsageStripes = table.Stripes

// SlotsOfKey returns the slots that may have ledger records of a key or a tag, or nil for all if key is "". mayHaveMoved
// says that the policy may have gained or lost a pool, which leaves the records where they were.
func SlotsOfKey(p *policy.Set, key string, mayHaveMoved bool) []uint16 {
	switch name, _ := api.CutAnonymous(p.Policy); {
	case key == "":
		return nil
	case mayHaveMoved:
		return []uint16{api.Slot(key), api.Slot(name)}
	}
	return []uint16{p.Slot(key)}
}

// UsageScan gives access to a policy's usage.
type UsageScan struct {
	Shards     []UsageSummary
	Incomplete []string // see [api.UsageList]
	// Read passes all rows to visit. They are only valid during that call.
	Read func(ctx context.Context, q UsageQuery, visit func([]Usage) error) error
}

// UsageSummary is what a listing must know of a shard before it reads rows.
type UsageSummary struct {
	Now        int64 `json:"now"`    // the time of day
	PooledRows bool  `json:"pooled"` // see [Machine.HasRows]
	OtherRows  bool  `json:"other"`
}

// SummarizeUsage describes a policy's usage at the cluster time now.
func (m *Machine) SummarizeUsage(policy string, now uint64) UsageSummary {
	return UsageSummary{m.TimeOfDay(now), m.HasRows(policy, true), m.HasRows(policy, false)}
}

// UsageQuery selects rows; see [Machine.ReadUsage] and [UsageReader.Parts].
type UsageQuery struct {
	Set   *policy.Set
	Key   string
	Parts bool
}

// ReadUsageFrom is like [Machine.ReadUsage], but skips the stripes before first.
func (m *Machine) ReadUsageFrom(q UsageQuery, now uint64, first int) *UsageReader {
	r := m.ReadUsage(q.Set, q.Key, now)
	r.Parts, r.stripes = q.Parts, slices.DeleteFunc(r.stripes, func(stripe int) bool { return stripe < first })
	return r
}

// Stripe returns the stripe that Next will read, or [UsageStripes] at the end.
func (r *UsageReader) Stripe() int {
	if len(r.stripes) == 0 {
		return UsageStripes
	}
	return r.stripes[0]
}

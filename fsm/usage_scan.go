package fsm

import (
	"context"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/legacy"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/formats"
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

	Unsettled []Usage `json:"unsettled,omitempty"` // see [Machine.UnsettledRows]
}

// SummarizeUsage describes a policy's usage at the cluster time now.
func (m *Machine) SummarizeUsage(policy string, now uint64) UsageSummary {
	return UsageSummary{Now: m.TimeOfDay(now), PooledRows: m.HasRows(policy, true), OtherRows: m.HasRows(policy, false)}
}

// UnsettledRows names a policy's finished rows that have an open reservation at the cluster time now, in any order.
func (m *Machine) UnsettledRows(policy string, now uint64) (rows []Usage) {
	wall := m.TimeOfDay(now)
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, h := range m.store.Holds.All() {
		if h.Kind != wire.Reserve || h.Usage == nil || h.Expires <= now || h.Set.Policy != policy {
			continue
		}
		for i := range h.Set.Meters {
			mt := &h.Set.Meters[i]
			if end := mt.EndAt(h.Usage.At); end <= wall && !mt.IsBrief {
				rows = append(rows, Usage{Key: h.Usage.Key, LimitName: mt.Name, End: end, NextEnd: mt.EndAt(end)})
			}
		}
	}
	return rows
}

// UsageQuery selects rows; see [Machine.ReadUsage]. Key, OnlyKey and Search only save work: callers must filter.
type UsageQuery struct {
	Set *policy.Set
	Key string
	// OnlyKey looks up Key and overflow in the index. Otherwise, rows of other keys show which windows are kept.
	OnlyKey bool
	// Parts asks for rows that must be added up with stray ones. Their Used may be 0 or negative.
	Parts bool

	Search string        // a part of the key; see [ContainsFold]. The rows of overflow always match
	Others []*policy.Set // further policies to read in the same pass; not with Key
}

// ContainsFold reports whether a key contains a text, in upper or lower case.
func ContainsFold(key, text string) bool {
	return text == "" || strings.Contains(strings.ToLower(key), strings.ToLower(text))
}

// ReadUsageFrom is like [Machine.ReadUsage], but skips the stripes before first.
func (m *Machine) ReadUsageFrom(q UsageQuery, now uint64, first int) *UsageReader {
	r := &UsageReader{
		m: m, query: q, now: now, stripes: m.stripesFor(q, first),
		others: map[string]*policy.Set{}, decoded: map[*policy.Set]bucket.Edition{},
	}
	for _, p := range q.Others {
		r.others[p.Policy] = p
	}
	return r
}

// stripesFor returns what a query must read, from the stripe first on.
func (m *Machine) stripesFor(q UsageQuery, first int) (stripes []table.Selection) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	named := bucket.Probe(q.Set.Policy, q.Set.PoolLimits > 0)
	usesIndex := q.OnlyKey && formats.Ledger.In(m.store.Format) // the hash of a tally also depends on its window
	hasOverflow := m.store.OverflowBuckets() > 0 || m.ledger.HasSharedRows()
	readsAll := q.Key == "" || hasOverflow && !usesIndex

	var keys [table.Stripes]map[string]uint64
	if !readsAll {
		own := map[string]int{q.Key: 1, legacy.OverflowTally: 1}
		keys = byStripe(named, own, m.store.OverflowKeys(named), m.ledger.SharedNames(q.Set.Policy))
	}
	for stripe, some := range keys {
		switch {
		case stripe < first:
		case some != nil && usesIndex:
			stripes = append(stripes, table.Selection{Stripe: stripe, Keys: some})
		case some != nil || readsAll:
			stripes = append(stripes, table.Selection{Stripe: stripe})
		}
	}
	return stripes
}

// byStripe returns the [table.Selection.Keys] of each stripe for some keys of the policy of s.
func byStripe(s *bucket.Set, groups ...map[string]int) (keys [table.Stripes]map[string]uint64) {
	for _, group := range groups {
		for key := range group { // order-free: fills other maps
			hash := s.BucketHashOf(key)
			stripe := table.StripeOf(hash)
			if keys[stripe] == nil {
				keys[stripe] = map[string]uint64{}
			}
			keys[stripe][key] = hash
		}
	}
	return keys
}

// Stripe returns the stripe that Next will read, or [UsageStripes] at the end.
func (r *UsageReader) Stripe() int {
	if len(r.stripes) == 0 {
		return UsageStripes
	}
	return r.stripes[0].Stripe
}

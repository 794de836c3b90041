package group

import (
	"bytes"
	"context"
	"encoding/gob"
	"fmt"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/rpc"
)

// usageRowsPerStep is the number of rows after which a step of a listing reads no further stripe.
const usageRowsPerStep = 2000

// usageRequest is a [fsm.UsageQuery] for another node. Overrides can be large, so that node uses its own catalog.
type usageRequest struct {
	step
	Policy   string `json:"policy"`
	Revision uint64 `json:"revision"` // of the caller's catalog
	Deleted  bool   `json:"deleted"`
	Pooled   bool   `json:"pooled"`
	Key      []byte `json:"key"`
	Parts    bool   `json:"parts"`
}

// usageRows is the result of one step. Between nodes, it is encoded with gob, so its fields must keep their names.
type usageRows struct {
	Rows []fsm.Usage
	Next int // stripe
}

// BeginUsageScan is like [Groups.BeginScan] for the usage of a policy. With a key or a tag, it needs only the shards that
// are known to have its rows. It still reads the others that are up; see [Scan.UsageGaps].
func (gs *Groups) BeginUsageScan(ctx context.Context, policy, key string) (*Scan, error) {
	return gs.beginScan(ctx, scope{policy: policy, othersIfUp: true, slots: func(view *catalogfsm.View) []uint16 {
		name, _ := api.CutAnonymous(policy)
		set := view.OwnLimitSet(policy)
		return fsm.SlotsOfKey(set, key, len(set.Limits) == 0 || view.Policy(name).PoolMayHaveChanged())
	}})
}

// UsageGaps says what a listing of a key or a tag may lack, because the scan has left out shards.
func (sc *Scan) UsageGaps(key string) (gaps []string) {
	// The catalog forgets a deleted policy, so it can't rule out that one had this name and kept its keys elsewhere.
	everUsed := fsm.SlotsOfKey(sc.view.OwnLimitSet(sc.policy), key, true)
	for i, summary := range sc.Shards {
		if summary.Slots > 0 {
			continue
		}
		id := uint32(i + 1)
		gap := fmt.Sprintf("Shard %d is unavailable, so the %s row may be missing or too low.", id, api.OverflowKey)
		if slices.ContainsFunc(everUsed, func(slot uint16) bool { return sc.view.Route(slot) == id }) {
			gap += " So may other rows, if a deleted policy had the same name and only one of the two has a pool."
		}
		gaps = append(gaps, gap)
	}
	return gaps
}

// ReadUsage is [fsm.UsageScan.Read].
func (sc *Scan) ReadUsage(ctx context.Context, q fsm.UsageQuery, visit func([]fsm.Usage) error) error {
	gs := sc.gs
	req := usageRequest{
		Policy: q.Set.Policy, Revision: gs.cfg.CatalogMachine.View().Revision, Deleted: len(q.Set.Limits) == 0,
		Pooled: q.Set.PoolLimits > 0, Key: []byte(q.Key), Parts: q.Parts,
	}
	var got usageRows
	var reader *fsm.UsageReader // of the replica that was read last; it keeps its buffers between steps
	var last *Shard
	err := sc.walk(ctx, fsm.UsageStripes, func(id uint32, st step) (int, error) {
		req.step = st
		err := gs.tryHolders(id, leaderLast, func(s *Shard) error {
			if err := s.check(st.expectation); err != nil {
				return err
			}
			if s != last || reader.Stripe() != st.From {
				last, reader = s, s.Machine.ReadUsageFrom(q, st.Time, st.From)
			}
			return s.readUsage(ctx, reader, st.expectation, &got)
		}, func(m member.Member) error {
			b, err := gs.downloadAll(ctx, m, id, rpc.MethodReadUsage, req)
			if err != nil {
				return err
			}
			got = usageRows{}
			return gob.NewDecoder(b).Decode(&got)
		})
		return got.Next, err
	}, func(uint32) error { return visit(got.Rows) })
	if err != nil {
		return err
	}
	return sc.checkNotRestored(ctx)
}

// readUsage replaces got with the next rows of r.
func (s *Shard) readUsage(ctx context.Context, r *fsm.UsageReader, e expectation, got *usageRows) error {
	got.Rows = got.Rows[:0]
	for r.Stripe() < fsm.UsageStripes && len(got.Rows) < usageRowsPerStep {
		if err := s.groups.readingUsage.Acquire(ctx, 1); err != nil {
			return api.NewProblem(api.Overloaded, "the listing was stopped: %v", err)
		}
		rows, _ := r.Next()
		s.groups.readingUsage.Release(1)
		got.Rows = append(got.Rows, rows...)
	}
	got.Next = r.Stripe()
	return s.check(e)
}

func (s *Shard) readUsageAsHolder(ctx context.Context, req usageRequest) (Content, error) {
	view := s.catalogView()
	if view.Revision < req.Revision || s.check(req.expectation) != nil {
		return nil, s.errNotCurrent()
	}
	set, exists := view.LimitSet(req.Policy)
	if req.Deleted {
		set = policy.Unknown(req.Policy)
	} else if !exists || set.Policy != req.Policy || set.PoolLimits > 0 != req.Pooled {
		return nil, api.NewProblem(api.Conflict, "a change of policy %s interrupted the listing; try again", req.Policy)
	}
	var got usageRows
	q := fsm.UsageQuery{Set: set, Key: string(req.Key), Parts: req.Parts}
	if err := s.readUsage(ctx, s.Machine.ReadUsageFrom(q, req.Time, req.From), req.expectation, &got); err != nil {
		return nil, err
	}
	if q.Key != "" {
		got.Rows = withoutOtherKeys(got.Rows, q.Key)
	}
	var b bytes.Buffer
	err := gob.NewEncoder(&b).Encode(got)
	return b.WriteTo, err
}

// withoutOtherKeys keeps one row of other keys for each window, because a listing checks whether the window was kept.
func withoutOtherKeys(rows []fsm.Usage, key string) []fsm.Usage {
	seen := map[fsm.Usage]bool{}
	return slices.DeleteFunc(rows, func(u fsm.Usage) bool {
		window := fsm.Usage{LimitName: u.LimitName, Start: u.Start, End: u.End, NextEnd: u.NextEnd}
		drop := seen[window] && u.Key != key && u.Key != ""
		seen[window] = true
		return drop
	})
}

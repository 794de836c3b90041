package reads

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/rpc"
)

// creditRequest is a [fsm.CreditQuery] for an assigned node, which uses its own catalog.
type creditRequest struct {
	step
	Query    fsm.CreditQuery `json:"query"`
	Revision uint64          `json:"revision"` // of the caller's catalog
}

// creditPage is the result of one step.
type creditPage struct {
	api.CreditList
	Next int `json:"next"` // stripe
}

// ReadCredits passes the credits to visit in parts, with all that was confirmed before the call. If q names a key or a
// tag, it needs only that shard.
func (r *Reader) ReadCredits(ctx context.Context, q fsm.CreditQuery, visit func(api.CreditList) error) error {
	slots := func(view *catalogfsm.View) []uint16 { return q.Slots(view.OwnLimitSet(q.Policy)) }
	sc, err := r.beginScan(ctx, scope{policy: q.Policy, slots: slots})
	if err != nil {
		return err
	}
	if sc.AwaitsRestore(sc.view.LastRestoreID) {
		return errAwaitsRestore()
	}

	var page creditPage
	read := func(id uint32, st step) (_ int, err error) {
		page, err = r.fetchCredits(ctx, id, creditRequest{step: st, Query: q, Revision: sc.view.Revision})
		return page.Next, err
	}
	use := func(uint32) error { return cmp.Or(visit(page.CreditList), ctx.Err()) }
	if err := sc.walk(ctx, fsm.UsageStripes, read, use); err != nil {
		return err
	}
	return sc.checkNotRestored(ctx)
}

// fetchCredits reads one step from any node assigned to a shard.
func (r *Reader) fetchCredits(ctx context.Context, id uint32, req creditRequest) (page creditPage, _ error) {
	local := func(s Shard) (err error) {
		page, err = r.readCredits(s, req)
		return err
	}
	remote := func(m member.Member) error {
		b, err := r.downloadAll(ctx, m, id, rpc.MethodReadCredits, req)
		if err != nil {
			return err
		}
		page = creditPage{}
		return json.Unmarshal(b.Bytes(), &page)
	}
	err := r.tryAssignedNodes(id, leaderLast, local, remote)
	return page, err
}

func (r *Reader) readCredits(s Shard, req creditRequest) (creditPage, error) {
	view := r.CatalogView()
	if view.Revision < req.Revision {
		return creditPage{}, r.errNotCurrent(s)
	}
	if err := r.check(s, req.expectation); err != nil {
		return creditPage{}, err
	}
	list, next := s.Machine.ReadCreditsFrom(view.OwnLimitSet(req.Query.Policy), req.Query, req.Time, req.From)
	return creditPage{CreditList: list, Next: next}, r.check(s, req.expectation)
}

func (r *Reader) readCreditsAsAssignedNode(_ context.Context, s Shard, req creditRequest) (content, error) {
	page, err := r.readCredits(s, req)
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	err = json.NewEncoder(&b).Encode(page)
	return b.WriteTo, err
}

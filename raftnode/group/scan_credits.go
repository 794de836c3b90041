package group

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

// creditRequest is a [fsm.CreditQuery] for a holder, which uses its own catalog.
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
func (gs *Groups) ReadCredits(ctx context.Context, q fsm.CreditQuery, visit func(api.CreditList) error) error {
	sc, err := gs.beginScan(ctx, scope{policy: q.Policy, slots: func(view *catalogfsm.View) []uint16 {
		return q.Slots(view.OwnLimitSet(q.Policy))
	}})
	if err != nil {
		return err
	}
	if sc.AwaitsRestore(sc.view.LastRestoreID) {
		return api.NewProblem(api.NoLeader, "a restore is about to finish; try again")
	}

	var page creditPage
	err = sc.walk(ctx, fsm.UsageStripes, func(id uint32, st step) (int, error) {
		req := creditRequest{st, q, sc.view.Revision}
		err := gs.tryHolders(id, leaderLast, func(s *Shard) (err error) {
			page, err = s.readCredits(req)
			return err
		}, func(m member.Member) error {
			b, err := gs.downloadAll(ctx, m, id, rpc.MethodReadCredits, req)
			if page = (creditPage{}); err != nil {
				return err
			}
			return json.Unmarshal(b.Bytes(), &page)
		})
		return page.Next, err
	}, func(uint32) error { return cmp.Or(visit(page.CreditList), ctx.Err()) })
	if err != nil {
		return err
	}
	return sc.checkNotRestored(ctx)
}

func (s *Shard) readCredits(req creditRequest) (page creditPage, _ error) {
	view := s.catalogView()
	if view.Revision < req.Revision || s.check(req.expectation) != nil {
		return page, s.errNotCurrent()
	}
	page.CreditList, page.Next = s.Machine.ReadCreditsFrom(view.OwnLimitSet(req.Query.Policy), req.Query, req.Time, req.From)
	return page, s.check(req.expectation)
}

func (s *Shard) readCreditsAsHolder(_ context.Context, req creditRequest) (Content, error) {
	page, err := s.readCredits(req)
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	err = json.NewEncoder(&b).Encode(page)
	return b.WriteTo, err
}

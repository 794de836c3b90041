package accounting

import (
	"cmp"
	"strings"

	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/fsm/meter"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/wire"
)

// Every token that a key is served is posted once for each of its meters: to the window whose allowance it uses, at the
// cost that the caller has stated. The level of the meter's limit says how much the allowance has covered. The ledger
// pays the rest; see [ledger.Posting]. If the key lacks that limit, all tokens are included.
//
// [bucket.Verdict.IsServed] says which takes and holds count. A sync always does, because its tokens are spent.

// posted says where a take was posted.
type posted struct {
	marks      []wire.Mark
	immediate  uint32 // see [wire.Seal]
	asOverflow bool
}

func (p poster) PayTake(op *bucket.Op, b *bucket.Bucket, t *Take, res *bucket.Result) {
	if !t.Verdict.IsServed || !b.Set.Records() {
		return
	}
	p.followEdit(b)
	k, now := p.rowsOf(op, res.Overflow), b.At.Wall
	wait := int64(res.WaitUS) * 1000
	if wait > 0 {
		p.noteSkippedWindows(b)
	}
	for i := range b.Set.Meters {
		mt := &b.Set.Meters[i]
		posting := ledger.Posting{At: now}
		if wait > 0 && !b.Set.ChargesAtOnce(mt.LimitIndex) && !isInSameWindows(mt, now, now+wait) {
			posting.At += wait
		} else if wait > 0 {
			t.posted.immediate |= 1 << len(t.posted.marks)
		}
		if t.describe(&posting, b, mt, op.Priority); posting.Tokens > 0 {
			mark := p.post(k, b, mt, &posting)
			t.posted.marks = append(t.posted.marks, wire.Mark{Meter: mt.ID, Row: mark.Number})
		}
	}
	t.posted.asOverflow = k.Name == ""
}

// isInSameWindows reports whether two times of day have the same row of a meter, and the same allowance.
func isInSameWindows(mt *meter.Meter, early, late int64) bool {
	return mt.WindowAt(early).Contains(late) && mt.OfAllowances().WindowAt(early).Contains(late)
}

// describe fills in the posting of a take or a hold for one meter.
func (t *Take) describe(p *ledger.Posting, b *bucket.Bucket, mt *meter.Meter, priority bool) {
	s, i, v := b.Set, mt.LimitIndex, &t.Verdict
	p.Tokens = v.Price.ForMeter(mt)
	switch {
	case v.Outcome == bucket.Overdrawn && t.Ask.MayReject && !s.Shadow: // only what it was charged is certain
		p.Tokens = min(p.Tokens, t.chargedFor(mt))
	case s.IsBilled(i) && v.MayFallShort && !b.DrawsOnCredits(i):
		p.Beyond = max(0, p.Tokens-t.Charged[i])
	}
	if s.IsBilled(i) && b.DrawsOnCredits(i) {
		p.Beyond, p.MayOwe = min(v.Due, p.Tokens), t.Ask.Overdraw && !t.Ask.Rejects && !s.Overage.Has(i)
		p.Priority = priority && s.HasHeadroom(i)
	}
}

// post posts tokens for a meter of b's key. b.Credits must have been charged for them already.
func (bk *Accounts) post(k ledger.Key, b *bucket.Bucket, mt *meter.Meter, p *ledger.Posting) meter.Mark {
	if p.Beyond > 0 && b.DrawsOnCredits(mt.LimitIndex) {
		return bk.postWithWallet(k, b, mt, p)
	}
	if p.Beyond > 0 && b.HasMovedOn(mt.LimitIndex) {
		bk.notePlan(b, mt)
		p.Beyond -= bk.useRoom(k, mt, p.At, p.Beyond)
	}
	mark, _ := bk.ledger.Post(k, mt, b.At.Wall, p)
	return mark
}

func (bk *Accounts) postWithWallet(k ledger.Key, b *bucket.Bucket, mt *meter.Meter, p *ledger.Posting) meter.Mark {
	if l := &b.Set.Limits[b.Set.CreditLimit]; int64(l.Per) != mt.PerNS {
		p.AllowanceStart = l.Calendar().Start(p.At)
		p.AllowanceEnd, _ = l.Calendar().NthStart(p.At, 1)
	}
	p.Wallet = bk.openWallet(b)
	mark, _ := bk.ledger.Post(k, mt, b.At.Wall, p)
	bk.ledger.CloseWallet(p.Wallet)
	return mark
}

// A hold's tokens belong to the window in which it was made.
//
//   - A reservation counts with its estimate while it is open; settle.go corrects that.
//   - A permit counts with its cost.
//   - A lease counts as unconfirmed until it is reported, and then with what was spent. If it is never reported, it stays
//     unconfirmed.
//   - The lease of a released client counts like a reservation, because that client may spend it in a later window, and
//     doesn't report it once it has expired.

func (p poster) RecordHold(op *bucket.Op, b *bucket.Bucket, t *Take, h *bucket.Hold) {
	s := b.Set
	if h.Kind == wire.Lease && op.WantsReceipt || !s.Records() {
		p.recordEstimate(op, b, h)
		return
	}
	p.followEdit(b)
	k := p.rowsOf(op, store.IsOverflowKey(b.Key))
	h.Usage = &bucket.HoldUsage{Key: strings.Clone(k.Name), At: b.At.Wall, Priority: op.Priority}
	h.Unpaid &^= s.Billed // their rows know what they were charged
	for i := range s.Meters {
		mt := &s.Meters[i]
		posting := ledger.Posting{At: b.At.Wall, Unsealed: h.Kind == wire.Lease}
		t.describe(&posting, b, mt, op.Priority)
		h.Usage.Marks = append(h.Usage.Marks, p.post(k, b, mt, &posting))
	}
	if h.Kind == wire.Reserve {
		p.noteAllowances(b)
	}
}

func (p poster) RecordSync(op *bucket.Op, b *bucket.Bucket, charged *bucket.PerLimit, res *bucket.Result) {
	s, now := b.Set, b.At.Wall
	if !p.beginSync(op, b, res) {
		return
	}
	k, at := p.rowsOf(op, res.Overflow), min(cmp.Or(op.SpentAt, now), now)
	if at == now && !s.Records() { // such a set must end no row
		at = max(0, now-1)
	}
	for j := range s.Meters {
		mt := &s.Meters[j]
		posting := postingOfReport(op, at)
		switch i := mt.LimitIndex; {
		case !s.IsBilled(i) || !s.Records():
		case b.IsOfCurrentWindow(i, at) && (!b.HasMovedOn(i) || k.Name == ""):
			posting.Beyond = max(0, op.Cost-charged[i])
		case k.Name != "":
			posting.Beyond = op.Cost - p.useRoom(k, mt, at, op.Cost)
		}
		if posting.Beyond > 0 && k.Name != "" {
			p.coverByFormerLimit(k, b, mt, &posting)
		}
		_, back := p.ledger.Post(k, mt, now, &posting)
		p.giveBack(b, mt.LimitIndex, mt, &back, at)
	}
	p.noteSalvaged(op, k, s.Meters)
}

// coverByFormerLimit includes the tokens of a report that were within the limit when they were spent.
func (p poster) coverByFormerLimit(k ledger.Key, b *bucket.Bucket, mt *meter.Meter, report *ledger.Posting) {
	room := p.ledger.FormerRoom(k, mt, report.At, report.FirstAt) - (report.Tokens - report.Beyond)
	tokens := max(0, min(report.Beyond, room))
	report.Beyond -= tokens
	if i := mt.LimitIndex; b.IsOfCurrentWindow(i, report.At) { // they count again if the limit is raised
		b.Set.Limits[i].ChargeSpent(&b.Levels[i], b.At.Timestamp, tokens)
	}
}

// postingOfReport returns the posting of a sync whose last token was spent at a time of day.
func postingOfReport(op *bucket.Op, at int64) ledger.Posting {
	return ledger.Posting{At: at, Tokens: op.Cost, Unsealed: true, FirstAt: max(1, at-op.SpentOverNS)}
}

// postLease confirms what a lease has spent, after its bucket was saved.
func (bk *Accounts) postLease(h *bucket.Hold, spent int64) {
	u, s, now := h.Usage, h.Set.Current(), bk.store.Now().Wall
	k := KeyOf(s, u.Key)
	for i := range h.Set.Meters {
		mt := s.MeterNamed(h.Set.Meters[i].Name)
		bk.ledger.Settle(k, mt, u.At, u.Marks[i], 0, -h.Cost)
		if spent == 0 {
			continue
		}
		posting := ledger.Posting{At: u.At, Tokens: spent, Unsealed: true, FirstAt: max(1, u.At)}
		if _, back := bk.ledger.Post(k, mt, now, &posting); back.ToOwnAllowance > 0 && !h.Uncharged {
			b := bk.loadBucketOf(h)
			bk.followEdit(b)
			bk.giveBack(b, b.Set.LimitOfMeter(mt.Name), mt, &back, u.At)
			bk.Save(b)
		}
	}
}

package bucket

import (
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/codec"
)

// Result is the answer to an operation that did not fail.
type Result struct {
	wire.Result           // the writer of the reply fills in SetIndex and Hold
	Edition               // what Limits describes; its set is nil if there are none
	Overflow    bool      // an overflow bucket made the decision
	Paused      bool      // its last limit stands for a pause, not for a block
	Exhausted   LimitMask // see View.exhausted; only for a denial
	HoldResult  wire.HoldResult
	receipt     []byte // the memory of Receipt
}

// Reset clears res, but keeps its memory.
func (res *Result) Reset() {
	limits, receipt := res.Limits[:0], res.receipt
	*res = Result{}
	res.Limits, res.receipt = limits, receipt
}

// SetReceipt gives res the receipt for a key's charge. It is valid until res gets another one.
func (res *Result) SetReceipt(c *wire.Charge, key string) {
	res.receipt = c.Append(res.receipt[:0], res.Set.Policy, key)
	res.Receipt = wire.Receipt(codec.String(res.receipt))
}

// SetSealedReceipt is like SetReceipt, from format 5 on.
func (res *Result) SetSealedReceipt(c *wire.Charge, key string, seal *wire.Seal, signer wire.Signer) {
	res.Receipt, res.receipt = c.Sealed(res.receipt, res.Set.Policy, key, seal, signer)
}

// FitTo removes what the sender of op may not understand.
func (res *Result) FitTo(op *Op) {
	if !op.WantsReceipt {
		res.Receipt, res.Credits = "", 0
	}
}

// IsOwnFault reports whether one of the key's own limits has denied res, rather than its pool, a closed limit or only the
// headroom.
func (res *Result) IsOwnFault(priority bool) bool {
	s := res.Set
	for i := range s.KeyLimits {
		onlyHeadroom := s.reserved(i, priority) > 0 && !res.Exhausted.Has(i)
		if res.Limits[i].RetryAfterUS > 0 && !(s.ShadowLimits | s.Closed).Has(i) && !onlyHeadroom {
			return true
		}
	}
	return false
}

// DescribeBlock adds a block to res, as one more limit; see [wire.LimitSet.WithBlock]. wait is its length, or 0
// if there is none. If the block is the reason for the denial, it binds.
func (res *Result) DescribeBlock(wait uint64, isReason bool) {
	if wait == 0 {
		return
	}
	binding := &res.Limits[res.BindingIndex]
	block := wire.LimitValues{
		RetryAfterUS: max(wire.CeilMicros(wait), binding.RetryAfterUS),
		ResetAfterUS: wire.CeilMicros(wait),
	}
	if isReason {
		res.BindingIndex = len(res.Limits)
	} else {
		binding.RetryAfterUS = block.RetryAfterUS
	}
	res.Limits = append(res.Limits, block)
}

// Variant says how the set in a reply differs from the one that has decided. 0 means that it doesn't.
type Variant byte

const (
	variantOverflow = 1 << iota // an overflow bucket made the decision
	variantBlock                // see Result.DescribeBlock
	variantPause                // that block is a pause
	replyVariants
)

// Variant returns how a reply must describe the set of res.
func (res *Result) Variant() Variant {
	hasBlock := len(res.Limits) > len(res.Set.Limits)
	return Variant(codec.FlagIf(res.Overflow, variantOverflow) | codec.FlagIf(hasBlock, variantBlock) |
		codec.FlagIf(res.Paused, variantPause))
}

// EncodeForReply returns the encoding of a variant of e. It changes nothing, so any goroutine may call it.
func (e Edition) EncodeForReply(v Variant) []byte {
	full := e.Set.Source()
	full.Revision = e.Revision
	set := full.ForReply()
	if v&variantPause != 0 {
		set = full.WithPause()
	} else if v&variantBlock != 0 {
		set = full.WithBlock()
	}
	if v&variantOverflow != 0 {
		set.Source = wire.FromOverflow
	}
	return wire.AppendReplySet(nil, set)
}

// ReplyForm caches how replies describe a variant of a set.
type ReplyForm struct {
	Encoded  []byte // never changed, because a reply may still need it
	revision uint64 // in Encoded

	// These belong to the writer of replies, and are 0 for a new encoding.
	Reply uint64 // identifies the last reply that had it
	Index int    // in that reply
}

// ReplyForm is like EncodeForReply, but caches its result in the set.
func (e Edition) ReplyForm(v Variant) *ReplyForm {
	form := &e.Set.replies[v]
	if form.Encoded == nil || form.revision != e.Revision {
		form.encode(e, v)
	}
	return form
}

func (form *ReplyForm) encode(e Edition, v Variant) {
	var encoded []byte
	if form.Encoded == nil {
		encoded = e.EncodeForReply(v)
	} else {
		encoded, _ = wire.AppendWithRevision(nil, codec.String(form.Encoded), e.Revision)
	}
	*form = ReplyForm{Encoded: encoded, revision: e.Revision}
}

package oracle

import (
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// This file models block_for, and overrides that deny. The rules are in fsm/accounting/blocks.go.

// block is the last block of a key.
type block struct {
	ends   uint64 // cluster time
	number int    // in the escalation, from 1; 0 if the policy had only one duration
	ms     int64  // its length
	shadow bool
}

// lastBlock returns a key's last block, unless it doesn't count under the limits s.
func (m *model) lastBlock(op *Op, s *LimitSet) block {
	last := m.blocks[op.name()]
	if len(s.blockForMS) == 0 || last.shadow && !s.shadow || last.ms > slices.Max(s.blockForMS) {
		return block{}
	}
	return last
}

// blockedFor returns the nanoseconds for which an operation is denied in any case. s has the limits of its bucket.
func (m *model) blockedFor(op *Op, s *LimitSet) uint64 {
	switch ends := m.lastBlock(op, s).ends; {
	case s.Off, op.Kind == wire.Refund, op.Kind == wire.Sync, op.Kind == wire.SetUsed:
	case s.Action == wire.Deny:
		return uint64(time.Minute)
	case len(s.blockForMS) > 0 && ends > m.now:
		return ends - m.now
	}
	return 0
}

// earnsBlock reports whether an outcome is a denial by a key's own limits, under a policy with block_for.
func (b *bucket) earnsBlock(op *Op, out outcome) bool {
	if len(b.set.blockForMS) == 0 || b.blockedFor > 0 || b.name.isOverflow() || op.Kind == wire.Lease ||
		out.verdict != Denied && (out.verdict != Allowed || !out.answer.Shadowed) {
		return false
	}
	denies := func(l api.LimitState) bool { return l.RetryAfterMS > 0 && !l.Shadow }
	return slices.ContainsFunc(out.answer.Limits[:b.set.keyLimits()], denies)
}

// startBlock blocks an operation's key unless it is blocked, and returns the nanoseconds until that ends.
func (m *model) startBlock(op *Op, s *LimitSet) uint64 {
	last := m.lastBlock(op, s)
	if last.ends > m.now {
		return last.ends - m.now
	}
	if !op.gotBlock && m.mayLackRoom(0) {
		return 0
	}
	next := block{number: 1, shadow: s.shadow}
	if m.now-last.ends < uint64(24*time.Hour) {
		next.number = min(last.number+1, len(s.blockForMS))
	}
	next.ms = s.blockForMS[next.number-1]
	next.ends = m.now + uint64(next.ms)*1e6
	if len(s.blockForMS) == 1 {
		next.number = 0
	}
	m.blocks[op.name()] = next
	return next.ends - m.now
}

// addBlock lists a block of this many nanoseconds, if there is one. It binds if it began before the operation.
func (a *Answer) addBlock(s *LimitSet, nanos uint64, binds bool) {
	if nanos == 0 {
		return
	}
	l := api.LimitState{Name: api.BlockLimit, ResetAfterMS: millis(nanos)}
	if s.Action == wire.Deny {
		l.Name = api.DenyLimit
	}
	l.RetryAfterMS = max(l.ResetAfterMS, a.Limits[a.binding].RetryAfterMS)
	a.Limits = append(a.Limits, l)
	if binds {
		a.binding = len(a.Limits) - 1
	}
	a.Limits[a.binding].RetryAfterMS = l.RetryAfterMS
	a.bind(a.binding)
}

// listsBlock reports whether a block is among the limits. a can be nil.
func (a *Answer) listsBlock() bool {
	return a != nil && slices.ContainsFunc(a.Limits, func(l api.LimitState) bool { return l.Name == api.BlockLimit })
}

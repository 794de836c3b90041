package decide

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// An import sets what some limits have used, and the current rows of their meters. It may also name a meter whose limit
// the key's override lacks or has renamed.
//
// For a key with meters, nothing from before can lower the imported number. An open reservation gives nothing back to
// those limits, and the tokens of live leases are charged on top, so that they can return theirs.

// setUsed applies an import.
func (d *Decider) setUsed(op *bucket.Op, res *bucket.Result) *api.Problem {
	if !op.Set.Off && op.Set.Meters == nil { // otherwise, it may name a meter
		if problem := bucket.CheckNames(op.Costs, "", op.Set); problem != nil {
			return problem
		}
	}
	b := d.loadOwn(op)
	if problem := d.checkImport(op, b); problem != nil {
		return problem
	}
	s := b.Set
	_, leased := b.Leases()
	for name, tokens := range op.Costs.All() {
		tokens, isChanged := d.Accounts.CorrectRow(op, b, name, tokens)
		i := importedLimit(s, name)
		if i < 0 || !isChanged {
			continue
		}
		if s.Meters != nil {
			d.detachReservations(b, s.Names[i])
		}
		if tokens < 0 {
			continue
		}
		if s.IsBilled(i) { // the rest is overage
			tokens = min(tokens, s.Limits[i].Burst)
		}
		if s.Meters != nil {
			tokens = min(tokens+leased, algorithm.MaxBurst)
		}
		before := b.Levels[i]
		b.Levels[i] = s.Limits[i].WithUsed(tokens, b.At)
		if formats.KeptEnds.In(d.Store.Format) {
			s.Limits[i].ContinueWindow(&b.Levels[i], &before)
		}
	}
	d.Store.AttachLeases(b)
	d.Accounts.AttachAfterImport(b)
	d.Accounts.Save(b)
	d.Accounts.Keeper().ImportUsage(op, b)

	d.Store.AttachPermits(b) // saving has cleared them
	beginResult(res, wire.StatusState, b)
	bucket.View{Bucket: b, Priority: op.Priority}.DescribeForCost(res, 1)
	res.FitTo(op)
	return nil
}

func (d *Decider) checkImport(op *bucket.Op, b *bucket.Bucket) *api.Problem {
	s := b.Set
	for name, tokens := range op.Costs.All() {
		if problem := d.Accounts.CheckImport(b, name, tokens); problem != nil {
			return problem
		}
		if importedLimit(s, name) < 0 && !s.HasMeter(name) {
			return bucket.Invalidf("policy %q has no limit %q with tokens for this key", s.Policy, name)
		}
	}
	if !d.Accounts.Keeper().HasRoomToImport(op, b) {
		return api.NewProblem(api.Conflict, "policy %q has no room for another key; raise its max_keys or bucket-memory", s.Policy)
	}
	return nil
}

// importedLimit returns the index of the limit that an import sets under this name, or -1.
func importedLimit(s *bucket.Set, name string) int {
	i := s.IndexOf(name)
	for j := range s.Meters {
		if s.Meters[j].Name == name {
			i = s.Meters[j].LimitIndex
		}
	}
	if i < 0 || i >= s.KeyLimits || s.Limits[i].CountsPermits() {
		return -1
	}
	return i
}

// detachReservations keeps b's open reservations from giving tokens back to a limit.
func (d *Decider) detachReservations(b *bucket.Bucket, limit string) {
	for _, h := range d.Store.Holds.Of(b.Set.NameOf(b.Key)) {
		if j := h.Set.IndexOf(limit); h.Kind == wire.Reserve && j >= 0 {
			d.Store.ReplaceHold(h, func(h *bucket.Hold) { h.Unpaid |= 1 << j })
		}
	}
}

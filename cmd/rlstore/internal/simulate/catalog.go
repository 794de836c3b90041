package simulate

import (
	"errors"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/limiter/memnode"
)

// Check returns an error if a candidate can't be simulated. It saves reading a large log first.
func (c *Candidate) Check() error {
	for _, part := range []*api.Policy{&c.Policy, policy.AnonymousPart(&c.Policy)} {
		if part != nil && len(part.Limits) > 0 && len(withoutPermits(part.Limits)) == 0 {
			return errors.New("a log doesn't say how long requests ran, so concurrency limits can't be simulated; " +
				"add a limit with a rate, or leave this policy out")
		}
	}
	return nil
}

func withoutPermits(limits []api.Limit) []api.Limit {
	return slices.DeleteFunc(slices.Clone(limits), func(l api.Limit) bool { return wire.TraitsOf(l).Permits })
}

// catalog returns a catalog with only this candidate, as if it had been applied when the log starts.
func (c *Candidate) catalog(start, end time.Time) (*catalogfsm.View, error) {
	node, err := memnode.New(memnode.Config{Shards: 1, Now: func() time.Time { return start }})
	if err != nil {
		return nil, err
	}
	p := c.Policy
	if p.ZoneRules, err = policydoc.ZoneRules(p.TimeZone, start); err != nil {
		return nil, err
	}
	// Each entry carries the rules, so leave out the clock changes that no window of this log can reach.
	horizon := end.Add(2 * time.Duration(policy.MaxPer)).Unix()
	p.ZoneRules = slices.DeleteFunc(p.ZoneRules, func(shift api.ZoneShift) bool { return shift[0] > max(0, horizon) })
	p.Limits, p.Pool = withoutPermits(p.Limits), withoutPermits(p.Pool)
	if p.Anonymous != nil {
		p.Anonymous = new(*p.Anonymous)
		p.Anonymous.Limits, p.Anonymous.Pool = withoutPermits(p.Anonymous.Limits), withoutPermits(p.Anonymous.Pool)
	}
	if _, err := node.Change(catalogfsm.Command{PutPolicy: &catalogfsm.PutPolicy{Policy: p}}); err != nil {
		return nil, err
	}
	overrides := slices.Clone(c.Overrides)
	for i := range overrides {
		o := &overrides[i]
		o.Limits = slices.Clone(o.Limits)
		for j, change := range o.Limits {
			if wire.TraitsOf(change).Permits { // even an empty contract takes its keys out of a wider action
				o.Limits[j] = api.Limit{Name: change.Name}
			}
		}
	}
	for some := range slices.Chunk(overrides, api.MaxOverrideEdit) {
		put := catalogfsm.Command{EditOverrides: &catalogfsm.EditOverrides{Policy: p.Name, Put: some}}
		if _, err := node.Change(put); err != nil {
			return nil, err
		}
	}
	return node.CatalogView(), nil
}

// notes returns how the simulation differs from what a cluster does with the candidate.
func (c *Candidate) notes() (notes []string) {
	hasPermits := func(o api.Override) bool { return len(withoutPermits(o.Limits)) < len(o.Limits) }
	if policy.HasPermits(&c.Policy) || slices.ContainsFunc(c.Overrides, hasPermits) {
		notes = append(notes, "Concurrency limits are left out, because a log doesn't say how long requests ran.")
	}
	if policy.HasCredits(&c.Policy) {
		notes = append(notes, "No key has credits, because a log doesn't say what was bought. Only the allowance counts.")
	}
	if policy.HasHeadroom(&c.Policy) {
		notes = append(notes, "No request has priority, so none uses the headroom.")
	}
	if len(c.Policy.Plans) > 0 && !slices.ContainsFunc(c.Overrides, func(o api.Override) bool { return o.Plan != "" }) {
		notes = append(notes, "No key has a plan. To try one, add it to the file, as in overrides: [{key: '*', plan: "+
			policy.PlanNames(&c.Policy)[0]+"}].")
	}
	switch mode := c.Policy.Mode; mode {
	case api.ModeSoft:
		notes = append(notes, "Simulated as strict. With mode soft, a cluster may allow more.")
	case api.ModeLeased, api.ModeAuto:
		notes = append(notes, "Simulated as strict. With mode "+mode+", a cluster may deny a little early.")
	}
	if c.Policy.Enforcement == api.EnforcementOff {
		notes = append(notes, "Enforcement is off, so nothing is denied. Remove that line to try the limits.")
	}
	return notes
}

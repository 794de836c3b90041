package policycmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"iter"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/hazards"
	"github.com/rlstore/rlstore/internal/policy/overrides"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
)

// The node decides whether to refuse a change. A command that sends several changes applies the node's rules first, so
// that a refusal doesn't stop it halfway.

// remotePolicy shows a policy in the cluster to package hazards. It reads the overrides only if a rule needs them.
type remotePolicy struct {
	hazards.Stored
	err error // of reading them
}

// newRemotePolicy returns a view of doc. stored has the overrides and bans that may apply to the keys of an edit.
func newRemotePolicy(ctx context.Context, c *client.Client, doc *api.Policy, stored []api.Override) *remotePolicy {
	p := new(remotePolicy)
	withAction := func(action string) iter.Seq[api.Override] {
		return func(yield func(api.Override) bool) {
			if doc.Revision == 0 { // the policy is new
				return
			}
			for o, err := range c.EachOverride(ctx, doc.Name, action) {
				p.err = cmp.Or(p.err, err)
				if err != nil || !yield(o) {
					return
				}
			}
		}
	}
	hasSpent := func(part *api.Policy, key string) bool {
		x, err := c.Explain(ctx, part.Name, key, 1)
		return err == nil && cli.HasSpent(&x)
	}
	p.Stored = hazards.Stored{
		Policy:     doc,
		Overrides:  withAction(""),
		Exemptions: withAction(api.ActionAllow),
		Covering:   overrides.Lookup(stored),
		IsUsed: func(key string) bool {
			return hasSpent(doc, key) || hasSpent(cmp.Or(policy.AnonymousPart(doc), doc), key)
		},
	}
	p.Grants = func(visit func(*api.Grant) error) error {
		list, err := c.AllCredits(ctx, doc.Name)
		return visitListed(list.Grants, visit, err)
	}
	p.Usage = func(visit func(*api.Usage) error) error {
		list, err := c.Usage(ctx, api.UsageQuery{Policy: doc.Name, Limit: api.MaxUsageRows})
		return visitListed(list.Usage, visit, err)
	}
	return p
}

// visitListed passes on the result of a listing.
func visitListed[T any](list []T, visit func(*T) error, err error) error {
	for i := 0; i < len(list) && err == nil; i++ {
		err = visit(&list[i])
	}
	return err
}

// findRefusals records what the node would refuse or reject in the steps of a plan.
func (p *plan) findRefusals(ctx context.Context, c *client.Client) error {
	for i := range p.docs {
		d, old := &p.docs[i], &p.before[i]
		remote := newRemotePolicy(ctx, c, old, p.stored[i])
		if old.Revision == 0 {
			remote.Policy = nil
		}
		remote.Limits = p.limitsAfterEdit(ctx, c, i, remote)
		p.rejection = cmp.Or(p.rejection, p.findRejection(ctx, c, i, remote))
		remote.Overrides = p.withoutReplacedLimits(i, remote.Overrides)
		put, removed := splitChanges(p.overrides[i])
		p.hazards = append(p.hazards, hazardsOfFile(remote.Stored, d, put, removed)...)
		if remote.err != nil {
			return cli.WithSubject("policy "+old.Name, remote.err)
		}
	}
	for i, old := range p.doomed {
		remote := newRemotePolicy(ctx, c, &p.doomed[i], nil)
		p.hazards = append(p.hazards, hazards.OfDeletion(remote.Stored)...)
		if remote.err != nil {
			return cli.WithSubject("policy "+old.Name, remote.err)
		}
	}
	return nil
}

// withoutReplacedLimits hides the limits of the contracts that docs[i] replaces or removes, so that they don't block
// the edit of their policy. The node still sees them, because the policy is sent first, so that edit is then forced.
func (p *plan) withoutReplacedLimits(i int, stacks iter.Seq[api.Override]) iter.Seq[api.Override] {
	return func(yield func(api.Override) bool) {
		replaced := map[api.OverrideID]*api.Override{}
		for _, c := range p.overrides[i] {
			replaced[c.ID] = c.Old
		}
		for stack := range stacks {
			for layer := &stack; layer != nil; layer = layer.Then {
				isSame := func(old *api.Override) bool { return slices.Equal(old.Limits, layer.Limits) }
				if layer.Limits != nil && firstLayer(replaced[stack.ID()], isSame) != nil {
					layer.Limits = nil
					p.isForced[p.docs[i].Policy.Name] = true
				}
			}
			if !yield(stack) {
				return
			}
		}
	}
}

// hazardsOfFile returns the hazards of storing the policy of d, and then editing its overrides.
func hazardsOfFile(stored hazards.Stored, d *policydoc.Doc, put []api.Override,
	removed []api.OverrideID) []hazards.Hazard {
	list := hazards.OfPolicy(stored, &d.Policy)
	stored.Policy = &d.Policy
	return append(list, hazards.OfOverrides(stored, put, removed)...)
}

// printHazards lists hazards for a command that can't know what the real cluster already has.
func printHazards(w io.Writer, list []hazards.Hazard) {
	for _, h := range list {
		fmt.Fprintln(w, "warning: unless the cluster already has this, apply will refuse it:", h.Text)
	}
}

// hasSecret reports whether an edit's keys must stay out of the output, which often ends up in a CI log.
func hasSecret(list []hazards.Hazard) bool {
	return slices.ContainsFunc(list, func(h hazards.Hazard) bool { return h.HasSecret })
}

// checkOverrides returns the node's refusal of a list of writes, or nil. stored is from [lookUpNeighbors].
func checkOverrides(ctx context.Context, c *client.Client, doc *api.Policy, list, stored []api.Override,
	force bool) error {
	remote := newRemotePolicy(ctx, c, doc, stored)
	if len(list) <= maxSinglePuts { // stored may be incomplete
		explained := map[api.OverrideID]*api.Explanation{}
		remote.Covering = func(id api.OverrideID) []*api.Override {
			if explained[id] == nil {
				x, err := c.Explain(ctx, doc.Name, cmp.Or(id.Key, id.Network), 1)
				explained[id] = &x
				remote.err = cmp.Or(remote.err, err)
			}
			if id.Action == api.ActionBan {
				return overrides.Lookup(explained[id].Bans)(id)
			}
			return overrides.Covering(explained[id], id)
		}
		remote.Limits = func(part *api.Policy, id api.OverrideID) []api.Limit {
			stacks := remote.Covering(id)
			if terms := explained[id].Terms; terms != nil && part.Name == doc.Name {
				return terms
			}
			return overrides.Shape(doc, part, stacks)
		}
	}
	refusal := hazards.Refusal(hazards.OfOverrides(remote.Stored, list, nil), force)
	if force && remote.err != nil { // the node still rejects what is invalid
		return nil
	}
	return cmp.Or(remote.err, refusal)
}

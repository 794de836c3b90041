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
	"github.com/rlstore/rlstore/fsm/header"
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
	p.Stored = hazards.Stored{
		Policy:     doc,
		Overrides:  withAction(""),
		Exemptions: withAction(api.ActionAllow),
		Format:     header.Newest,
		Covering:   overrides.Lookup(stored),
		IsUsed: func(key string) bool {
			return slices.ContainsFunc([]string{doc.Name, api.Anonymous(doc.Name)}, func(part string) bool {
				x, err := c.Explain(ctx, part, key, 1)
				return err == nil && cli.HasSpent(&x)
			})
		},
	}
	return p
}

// findHazards returns what the node would refuse in the steps of a plan.
func (p *plan) findHazards(ctx context.Context, c *client.Client) (list []hazards.Hazard, _ error) {
	for i := range p.docs {
		d, old := &p.docs[i], &p.before[i]
		remote := newRemotePolicy(ctx, c, old, p.stored[i])
		if old.Revision == 0 {
			remote.Policy = nil
		}
		put, removed := splitChanges(p.overrides[i])
		list = append(list, hazardsOfFile(remote.Stored, d, put, removed)...)
		if remote.err != nil {
			return nil, cli.WithSubject("policy "+old.Name, remote.err)
		}
	}
	for i, old := range p.doomed {
		remote := newRemotePolicy(ctx, c, &p.doomed[i], nil)
		list = append(list, hazards.OfDeletion(remote.Stored)...)
		if remote.err != nil {
			return nil, cli.WithSubject("policy "+old.Name, remote.err)
		}
	}
	return list, nil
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
func checkOverrides(ctx context.Context, c *client.Client, doc *api.Policy, list, stored []api.Override) error {
	remote := newRemotePolicy(ctx, c, doc, stored)
	var explainErr error
	if len(list) <= maxSinglePuts { // stored may be incomplete
		remote.Covering = func(id api.OverrideID) []*api.Override {
			x, err := c.Explain(ctx, doc.Name, cmp.Or(id.Key, id.Network), 1)
			explainErr = cmp.Or(explainErr, err)
			if id.Action == api.ActionBan {
				return overrides.Lookup(x.Bans)(id)
			}
			return overrides.Covering(&x, id)
		}
	}
	refusal := hazards.Refusal(hazards.OfOverrides(remote.Stored, list, nil), false)
	return cmp.Or(remote.err, explainErr, refusal)
}

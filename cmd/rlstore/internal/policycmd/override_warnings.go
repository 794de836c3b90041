package policycmd

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/describe"
	"github.com/rlstore/rlstore/internal/human"
	"github.com/rlstore/rlstore/internal/layers"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/util/clientip"
	"github.com/rlstore/rlstore/internal/util/safetext"
	"github.com/rlstore/rlstore/internal/wire"
)

// maxOverrideWarnings keeps a large file from flooding the terminal.
const maxOverrideWarnings = 20

// warnAboutOverrides warns about overrides that may not do what their author expects. If the policy is
// unknown, p has only its name.
func warnAboutOverrides(w io.Writer, p *api.Policy, changes []overrideChange) {
	var all strings.Builder
	warnAboutMissedRequests(&all, p, changes)
	for _, c := range changes {
		if c.new == nil {
			continue
		}
		warnAboutAddresses(&all, p, *c.new)
		if human.IsRounded(c.new.Key) {
			fmt.Fprintf(&all, "warning: the key %s looks like a number that a spreadsheet has rounded\n", c.new.Key)
		}
		if c.stored != nil && layers.KeptLongerBan(c.new, c.stored) {
			fmt.Fprintf(&all, "warning: %s keeps its longer %s; to shorten that, lift it first\n",
				safetext.Line(c.id.String()), describe.Layer(c.stored))
			continue
		}
		warnAboutLostLayers(&all, c)
		warnAboutBillingDay(&all, c)
		warnAboutNeighbors(&all, p.Name, c)
		if len(p.Limits) > 0 && len(c.new.Limits) > 0 {
			warnAboutMissingLimits(&all, p, c)
			warnAboutStartDay(&all, p, c)
			warnAboutLostWindow(&all, p, c)
			if policy.HasCredits(p) && policy.CreditHeir(p, c.new.Limits) < 0 {
				fmt.Fprintf(&all, "warning: %s no longer spends credits, because the override lacks the fixed_window "+
					"limit that has them\n", c.id)
			}
		}
	}
	count := 0
	for line := range strings.Lines(all.String()) {
		if count++; count <= maxOverrideWarnings {
			fmt.Fprint(w, line)
		}
	}
	if count > maxOverrideWarnings {
		fmt.Fprintf(w, "warning: and %d more\n", count-maxOverrideWarnings)
	}
}

// warnAboutMissedRequests warns once if the policy's check gives requests other keys than the addresses in changes.
func warnAboutMissedRequests(w io.Writer, p *api.Policy, changes []overrideChange) {
	for _, c := range changes {
		if c.new == nil {
			continue
		}
		if missed := layers.MissedRequests(p.Check, c.new); missed != "" {
			fmt.Fprintf(w, "warning: policy %s: %s\n", p.Name, missed)
			return
		}
	}
}

// warnAboutZeroRates warns about overrides that deny everything because one of their limits has rate 0.
func warnAboutZeroRates(w io.Writer, ids []api.OverrideID) {
	var names []string
	for _, id := range ids {
		names = append(names, id.String())
	}
	if names != nil {
		fmt.Fprintf(w, "warning: rate=0 in an override denies every take of %s, whatever the other limits say; to close only one "+
			"limit, give it the rate 0 in one of the policy's plans, and use --plan\n", safetext.Line(someNames(names)))
	}
}

// asUnchanged returns overrides as changes that keep every count.
func asUnchanged(list []api.Override) (changes []overrideChange) {
	for i := range list {
		changes = append(changes, overrideChange{id: list[i].ID(), old: &list[i], new: &list[i]})
	}
	return changes
}

// warnAboutMissingLimits warns about limits of the policy that an override drops, and about limits that it renames.
func warnAboutMissingLimits(w io.Writer, p *api.Policy, c overrideChange) {
	missing := missingLimits(p.Limits, c.new.Limits)
	drops := len(p.Limits) > 1 && len(missing) > 0
	if drops {
		fmt.Fprintf(w, "warning: an override replaces all limits, so %s is no longer subject to the %s %s\n",
			c.id, describe.And(missing), describe.Plural(len(missing), "limit", "limits"))
	}
	old := c.old
	for old != nil && old.Action != "" {
		old = old.Then
	}
	switch subject := subjectOf(c.id); {
	case old != nil && len(old.Limits) > 0: // the counts are under the names of the old override
		warnAboutRenamedLimits(w, subject, old.Limits, c.new.Limits)
	case !drops:
		warnAboutRenamedLimits(w, subject, p.Limits, c.new.Limits)
	}
}

// warnAboutLostLayers warns about what a write ends for good. For a file, the diff shows that, and [plan.warn] names the
// temporary overrides. So only plans are left, which a billing service may have assigned.
func warnAboutLostLayers(w io.Writer, c overrideChange) {
	for _, lost := range c.lostLayers() {
		switch {
		case layers.IsPermanentPlan(lost):
			fmt.Fprintf(w, "warning: %s loses its %s; only a ban or an override with a ttl keeps it\n", c.id, describe.Effect(lost))
		case layers.IsBan(lost) && !lost.FromFile: // the key is banned for at least as long
		case slices.ContainsFunc(c.endedTerms(), func(o *api.Override) bool { return layers.HaveSameEffect(o, lost) }):
			// endedWarning has said so
		case c.stored != nil:
			warnAboutReplaced(w, lost)
		}
	}
	if old := layers.Permanent(c.old); old != nil && old.Plan != "" && c.new.FromFile && !old.FromFile {
		fmt.Fprintf(w, "warning: the file replaces the plan %s that someone else gave %s\n", old.Plan, c.id)
	}
}

func warnAboutReplaced(w io.Writer, lost *api.Override) {
	if layers.IsBan(lost) && lost.FromFile {
		fmt.Fprintf(w, "warning: this replaces a policy file's ban of %s, so removing it from the file now lifts nothing; "+
			"to give it back to the file, lift it and run 'rlstore policy apply'\n", safetext.Line(lost.ID().String()))
		return
	}
	fmt.Fprintf(w, "warning: this replaces what %s had: %s\n", safetext.Line(lost.ID().String()), describe.Layer(lost))
}

// lostLayers returns the layers that a change ends. From format 5 on, the response to a write lists them.
func (c overrideChange) lostLayers() (lost []*api.Override) {
	if c.stored != nil && c.stored.Replaced != nil {
		for i := range c.stored.Replaced {
			lost = append(lost, &c.stored.Replaced[i])
		}
		return lost
	}
	return layers.Lost(c.old, layers.Of(cmp.Or(c.stored, c.new)))
}

// warnAboutBillingDay warns if a plan takes away a key's billing day. That happens in a file, and below format 5.
func warnAboutBillingDay(w io.Writer, c overrideChange) {
	if after := cmp.Or(c.stored, c.new); c.day == 0 || !layers.IsPermanentPlan(after) || after.StartsOn != 0 || c.old == nil {
		return
	}
	remedy := "--starts-on %d, or the field starts_on"
	if c.new.FromFile {
		remedy = "starts_on: %d to the file"
	}
	fmt.Fprintf(w, "warning: the months of %s no longer start on day %d; to keep that day, add "+remedy+"\n", c.id, c.day, c.day)
}

// deniesMany reports whether a change denies a pattern or a network.
func (c overrideChange) deniesMany() bool {
	return c.new != nil && !layers.IsBan(c.new) && shutsOutMany(*c.new)
}

// noteNeighbors sets the fields ban and served of changes. stored has the overrides and bans that stay.
func noteNeighbors(changes []overrideChange, stored []api.Override) {
	bans, changeOf := layers.NewIndex(stored, api.ActionBan), map[api.OverrideID]*overrideChange{}
	var denials []api.Override
	for i := range changes {
		c := &changes[i]
		changeOf[c.id] = c
		if c.new != nil && !layers.IsBan(c.new) {
			c.ban = bans.Covering(c.new)
		}
		if c.deniesMany() {
			denials = append(denials, *c.new)
		}
	}
	denied := layers.NewIndex(denials, api.ActionDeny)
	for i := range stored {
		o := &stored[i]
		isMeant := changeOf[o.ID()] != nil // the same command sets it
		if isMeant || o.Action == api.ActionDeny || bans.Covering(o) != nil {
			continue
		}
		if deny := denied.Covering(o); deny != nil {
			changeOf[deny.ID()].served = append(changeOf[deny.ID()].served, o.ID().String())
		}
	}
}

// warnAboutNeighbors warns if a ban or other overrides keep a change from having its effect.
func warnAboutNeighbors(w io.Writer, policy string, c overrideChange) {
	if c.ban != nil {
		fmt.Fprintf(w, "warning: %s stays banned; to lift the ban, run: %s\n",
			safetext.Line(c.id.String()), safetext.Line(describe.LiftCommand(policy, c.ban)))
	}
	if len(c.served) > 0 {
		fmt.Fprintf(w, "warning: deny doesn't cover the keys in %s that have overrides of their own: %s; "+
			"to cover them, use the action ban\n",
			safetext.Line(c.id.String()), safetext.Line(someNames(c.served)))
	}
}

// warnAboutStartDay warns if a month of an override starts on the 1st, but the policy's month doesn't.
func warnAboutStartDay(w io.Writer, p *api.Policy, c overrideChange) {
	if c.new.IsTemporary() && c.day != 0 { // temporary limits keep the key's day
		return
	}
	for _, l := range c.new.Limits {
		if l.Per != api.Month || l.StartsOn != 0 {
			continue
		}
		i := slices.IndexFunc(p.Limits, func(m api.Limit) bool { return m.Per == api.Month && m.Name == l.Name })
		if i < 0 {
			i = slices.IndexFunc(p.Limits, func(m api.Limit) bool { return m.Per == api.Month })
		}
		if i >= 0 && p.Limits[i].StartsOn > 1 {
			fmt.Fprintf(w, "warning: override %s: the month of limit %q starts on day 1, but the policy's starts on "+
				"day %d; to keep that day, set starts_on to %[3]d in the override\n",
				c.id, l.Name, p.Limits[i].StartsOn)
		}
	}
}

// warnAboutLostWindow warns if an override turns a first-use window into a token bucket, which is the default.
func warnAboutLostWindow(w io.Writer, p *api.Policy, c overrideChange) {
	if c.new.Merge || c.new.FromFile {
		return
	}
	for _, l := range c.new.Limits {
		wasWindow := func(m api.Limit) bool { return m.Name == l.Name && m.Algorithm == api.AlgorithmFirstUseWindow }
		if wire.TraitsOf(l).Refills && slices.ContainsFunc(p.Limits, wasWindow) {
			fmt.Fprintf(w, "warning: %s: limit %q becomes a token bucket, so what the key takes now can use up a new "+
				"window after the override; to keep the first-use window, remove the override and set it with --merge\n",
				safetext.Line(subjectOf(c.id)), l.Name)
		}
	}
}

// warnAboutAddresses warns if an override names addresses, but misses the keys that rlstore makes of them.
func warnAboutAddresses(w io.Writer, p *api.Policy, o api.Override) {
	network, ok := policy.NetworkOfKey(o.Key + o.Network)
	if !ok {
		return
	}
	clientKey := clientip.Key(network.Addr())
	client, _ := policy.NetworkOfKey(clientKey)
	switch {
	case policy.CountsNetworks(p.Check) && network.Bits() >= clientip.Network(network.Addr()).Bits():
		// It is one of the policy's keys, or warnAboutMissedRequests has said why not.
	case network.Bits() > client.Bits():
		subject := "network " + o.Network
		if o.Key != "" {
			subject = "key " + o.Key
		}
		fmt.Fprintf(w, "warning: rlhttp.ByIP and /v1/check count IPv6 callers by their /64, so the %s "+
			"never matches their keys; to match them, use %s\n", subject, clientKey)
	case o.Key != "" && network.Bits() < client.Bits():
		fmt.Fprintf(w, "warning: the key %s matches only that text; to match the addresses in it, use --network %s, "+
			"or the field network\n", o.Key, network)
	}
}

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
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/util/clientip"
)

// maxOverrideWarnings keeps a large file from flooding the terminal.
const maxOverrideWarnings = 20

// warnAboutOverrides warns about overrides that may not do what their author expects. p is nil if it is unknown.
func warnAboutOverrides(w io.Writer, p *api.Policy, changes []overrideChange) {
	var all strings.Builder
	for _, c := range changes {
		if c.new == nil {
			continue
		}
		warnAboutAddresses(&all, *c.new)
		if human.IsRounded(c.new.Key) {
			fmt.Fprintf(&all, "warning: the key %s looks like a number that a spreadsheet has rounded\n", c.new.Key)
		}
		warnAboutLostPlan(&all, c)
		if p != nil && len(c.new.Limits) > 0 {
			warnAboutMissingLimits(&all, p, c)
			warnAboutStartDay(&all, p, c)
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

// asUnchanged returns overrides as changes that keep every count.
func asUnchanged(list []api.Override) (changes []overrideChange) {
	for i := range list {
		changes = append(changes, overrideChange{list[i].ID(), &list[i], &list[i]})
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
	switch subject := "override " + c.id.String(); {
	case c.old != nil && len(c.old.Limits) > 0: // the counts are under the names of the old override
		warnAboutRenamedLimits(w, subject, c.old.Limits, c.new.Limits)
	case !drops:
		warnAboutRenamedLimits(w, subject, p.Limits, c.new.Limits)
	}
}

// warnAboutLostPlan warns if a permanent override takes away a key's plan or its billing day.
func warnAboutLostPlan(w io.Writer, c overrideChange) {
	if c.old == nil || c.new.TTL != 0 {
		return
	}
	switch old := cmp.Or(c.old.Then, c.old); {
	case old.Plan == "":
	case c.new.Plan == "":
		fmt.Fprintf(w, "warning: %s loses its %s; only an override with a ttl keeps it\n", c.id, describe.Override(old))
	case old.StartsOn != 0 && c.new.StartsOn == 0:
		fmt.Fprintf(w, "warning: the months of %s no longer start on day %d; to keep that day, "+
			"add --starts-on %[2]d, or the field starts_on\n", c.id, old.StartsOn)
	case c.new.FromFile && !old.FromFile:
		fmt.Fprintf(w, "warning: the file replaces the plan %s that someone else gave %s\n", old.Plan, c.id)
	}
}

// warnAboutStartDay warns if a month of an override starts on the 1st, but the policy's month doesn't.
func warnAboutStartDay(w io.Writer, p *api.Policy, c overrideChange) {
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

// warnAboutAddresses warns if an override names addresses, but misses the keys that rlstore makes of them.
func warnAboutAddresses(w io.Writer, o api.Override) {
	network, ok := policy.NetworkOfKey(o.Key + o.Network)
	if !ok {
		return
	}
	clientKey := clientip.Key(network.Addr())
	client, _ := policy.NetworkOfKey(clientKey)
	switch {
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

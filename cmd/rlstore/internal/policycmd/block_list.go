package policycmd

import (
	"fmt"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/policyfiles"
	"github.com/rlstore/rlstore/internal/describe"
	"github.com/rlstore/rlstore/internal/layers"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policydoc"
	"github.com/rlstore/rlstore/internal/util/clientip"
	"github.com/rlstore/rlstore/internal/util/safetext"
)

// readList reads the file of -f. A list from a pipe must not keep the command from asking.
func readList(a *cli.App, file string) ([]byte, error) {
	text, err := policyfiles.Read(a, file)
	if file == "-" {
		a.AskDespiteInput()
	}
	return text, err
}

// readNetworks returns each network of some block lists once, and those that [widenToCallers] has replaced.
// With a parser, a file of overrides gets advice instead of errors.
func readNetworks(a *cli.App, files []string, action string,
	parser policydoc.OverridesOf) (networks, narrow []string, _ error) {
	for _, file := range files {
		text, err := readList(a, file)
		if err != nil {
			return nil, nil, err
		}
		found, warnings, errs := policydoc.ParseNetworks(text)
		if errs != nil && parser != nil {
			if list, _, _ := parser.ParseFile(text); list != nil {
				return nil, nil, cli.Usagef(
					"-f can't be combined with --action for a file of overrides; put it in the file")
			}
		}
		policyfiles.PrintErrors(a, file, append(warnings, errs...))
		if errs != nil {
			return nil, nil, errFileHasErrors
		}
		networks = append(networks, found...)
	}
	if action != api.ActionAllow { // exempting an address's neighbors needs a decision
		narrow = withoutRepeats(widenToCallers(networks))
	}
	if narrow != nil {
		fmt.Fprintln(a.Stderr, widenedNote(narrow))
	}
	return withoutRepeats(networks), narrow, nil
}

func withoutRepeats(networks []string) []string {
	seen := map[string]bool{}
	return slices.DeleteFunc(networks, func(network string) bool {
		isRepeat := seen[network]
		seen[network] = true
		return isRepeat
	})
}

// strangersWarning names the bans or denies that a list doesn't seem to have set, or returns "". Nothing records
// that, but those of one list have the same reason, and all or none of them end.
func strangersWarning(found []*api.Override) string {
	originOf := func(o *api.Override) string { return fmt.Sprint(layers.IsTemporary(o), o.FromFile, o.Reason) }
	counts, usual := map[string]int{}, ""
	for _, o := range found {
		origin := originOf(o)
		counts[origin]++
		if counts[origin] > counts[usual] || counts[origin] == counts[usual] && layers.IsTemporary(o) {
			usual = origin
		}
	}
	var names []string
	for _, o := range found {
		if originOf(o) != usual {
			names = append(names, fmt.Sprintf("%s of %s with the reason %q", describe.Layer(o), o.Network, o.Reason))
		}
	}
	if names == nil {
		return ""
	}
	return "this also removes what differs from the rest of the list in its reason or its end, " +
		"so someone else may have set it: " + safetext.Line(someNames(names))
}

// widenToCallers replaces each network of a block list that is smaller than a caller's key with that key, which it
// would otherwise never match. It returns the networks that it has replaced.
func widenToCallers(networks []string) (narrow []string) {
	for i, text := range networks {
		network, _ := policy.NetworkOfKey(text)
		caller, _ := policy.NetworkOfKey(clientip.Key(network.Addr()))
		if network.Bits() > caller.Bits() {
			networks[i], narrow = caller.String(), append(narrow, text)
		}
	}
	return narrow
}

func widenedNote(narrow []string) string {
	return fmt.Sprintf("note: IPv6 callers are counted by their /64, so this uses the whole /64 for %s of the list: %s",
		describe.Count(len(narrow), "entry", "entries"), someNames(narrow))
}

// exemptionWarning names the exemptions among overrides that the bans and denials of list defeat, or returns "".
func exemptionWarning(name string, list, overrides []api.Override) string {
	var lost []string
	seen := map[*api.Override]bool{}
	note := func(exemption, by *api.Override) {
		if exemption != nil && by != nil && !seen[exemption] {
			seen[exemption] = true
			lost = append(lost, fmt.Sprintf("%s (by the %s of %s)", exemption.ID(), by.Action, by.ID()))
		}
	}
	exemptions, bans := layers.NewIndex(overrides, api.ActionAllow), layers.NewIndex(list, api.ActionBan)
	for i := range list {
		if o := &list[i]; shutsOutMany(*o) {
			note(exemptions.Covering(o), o)
		}
	}
	for i := range overrides { // a wider deny leaves them alone, but a wider ban doesn't
		if o := &overrides[i]; o.Action == api.ActionAllow {
			note(o, bans.Covering(o))
		}
	}
	if lost == nil {
		return ""
	}
	return safetext.Line(fmt.Sprintf("this shuts out callers that policy %s exempts: %s; "+
		"if they are your own servers, leave those entries out", name, someNames(lost)))
}

// shutsOutMany reports whether o bans or denies a network or a pattern.
func shutsOutMany(o api.Override) bool {
	return (layers.IsBan(&o) || o.Action == api.ActionDeny) && layers.IsShared(o)
}

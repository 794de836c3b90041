package policycmd

import (
	"fmt"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/policyfiles"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/policy/overrides"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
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
// A file that is no block list goes to other, which reports whether it has read it.
func readNetworks(a *cli.App, files []string, action string,
	other func(text []byte) (bool, error)) (networks, narrow []string, _ error) {
	for _, file := range files {
		text, err := readList(a, file)
		if err != nil {
			return nil, nil, err
		}
		found, warnings, errs := policydoc.ParseNetworks(text)
		if errs != nil {
			if isRead, err := other(text); err != nil {
				return nil, nil, err
			} else if isRead {
				continue
			}
		}
		policyfiles.PrintErrors(a, file, append(warnings, errs...))
		if errs != nil {
			return nil, nil, errFileHasErrors
		}
		networks = append(networks, found...)
	}
	if action == api.ActionBan || action == api.ActionDeny { // serving an address's neighbors needs a decision
		narrow = withoutRepeats(widenToCallers(networks))
	}
	if narrow != nil {
		fmt.Fprintln(a.Stderr, widenedNote(narrow))
	}
	return withoutRepeats(networks), narrow, nil
}

// readRemovals returns the removal of a layer for each target that some block lists or listings name, and how many
// entries those are.
func readRemovals(a *cli.App, files []string, layer api.OverrideID) (ids []api.OverrideID, entries int, _ error) {
	add := func(key, network string) {
		ids = append(ids, api.OverrideID{Key: key, Network: network, Action: layer.Action, Kind: layer.Kind})
	}
	isRemoved := func(o *api.Override) bool {
		hasOnlyName := o.Action == "" && o.Plan == "" && o.Limits == nil // jq has dropped the rest
		return hasOnlyName || overrides.IsBan(o) == (layer.Action == api.ActionBan) && overrides.IsRemovedBy(o, layer)
	}
	networks, narrow, err := readNetworks(a, files, layer.Action, func(text []byte) (bool, error) {
		list, ok, err := policydoc.ParseListing(text)
		if err != nil {
			return false, fmt.Errorf("nothing was changed, because a listing has a mistake: %w", err)
		}
		for _, o := range list {
			if firstLayer(&o, isRemoved) != nil {
				add(o.Key, o.Network)
			}
		}
		return ok, nil
	})
	for _, network := range slices.Concat(networks, narrow) { // stored bans may predate the widening
		add("", network)
	}
	ids = withoutRepeats(ids)
	return ids, len(ids) - len(narrow), err
}

func withoutRepeats[T comparable](list []T) []T {
	seen := map[T]bool{}
	return slices.DeleteFunc(list, func(element T) bool {
		isRepeat := seen[element]
		seen[element] = true
		return isRepeat
	})
}

// strangersWarning names the bans or denies that a list doesn't seem to have set, or returns "". Nothing records
// that, but those of one list have the same reason, and all or none of them end.
func strangersWarning(found []*api.Override) string {
	originOf := func(o *api.Override) string { return fmt.Sprint(overrides.IsTemporary(o), o.FromFile, o.Reason) }
	counts, usual := map[string]int{}, ""
	for _, o := range found {
		origin := originOf(o)
		counts[origin]++
		if counts[origin] > counts[usual] || counts[origin] == counts[usual] && overrides.IsTemporary(o) {
			usual = origin
		}
	}
	var names []string
	for _, o := range found {
		if originOf(o) != usual {
			names = append(names, fmt.Sprintf("%s of %s with the reason %q", describe.Layer(o), o.Key+o.Network, o.Reason))
		}
	}
	if names == nil {
		return ""
	}
	return "this also removes each entry whose reason or expiry differs from the rest of the list, " +
		"so someone else may have set it: " + safetext.Line(describe.Some(names))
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
		describe.Count(len(narrow), "entry", "entries"), describe.Some(narrow))
}

// exemptionWarning names the exemptions among stored that the bans and denials of list defeat, or returns "".
func exemptionWarning(name string, list, stored []api.Override) string {
	var lost []string
	for exemption, by := range overrides.Defeated(stored, list) {
		lost = append(lost, fmt.Sprintf("%s (by the %s of %s)", exemption.ID(), by.Action, by.ID()))
	}
	if lost == nil {
		return ""
	}
	return safetext.Line(fmt.Sprintf("this denies callers that policy %s exempts: %s; "+
		"if they are your own servers, leave those entries out", name, describe.Some(lost)))
}

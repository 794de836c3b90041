package policycmd

import (
	"fmt"
	"net/netip"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/describe"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/util/clientip"
	"github.com/rlstore/rlstore/internal/util/safetext"
)

// widenToCallers replaces each network of a block list that is smaller than a caller's key with that key, which it
// would otherwise never match. It also returns the networks that it has replaced.
func widenToCallers(networks []string) (widened, narrow []string) {
	seen := map[netip.Prefix]bool{}
	for _, text := range networks {
		network, _ := policy.NetworkOfKey(text)
		caller, _ := policy.NetworkOfKey(clientip.Key(network.Addr()))
		if network.Bits() > caller.Bits() {
			network, narrow = caller, append(narrow, text)
		}
		if !seen[network] {
			seen[network], widened = true, append(widened, network.String())
		}
	}
	return widened, narrow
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
	exemptions, bans := newCoverIndex(overrides, api.ActionAllow), newCoverIndex(list, api.ActionBan)
	for i := range list {
		if o := &list[i]; shutsOutMany(*o) {
			note(exemptions.covering(o), o)
		}
	}
	for i := range overrides { // a wider deny leaves them alone, but a wider ban doesn't
		if o := &overrides[i]; o.Action == api.ActionAllow {
			note(o, bans.covering(o))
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
	_, isPattern := api.CutPattern(o.Key)
	return (isBan(&o) || o.Action == api.ActionDeny) && (isPattern || o.Network != "")
}

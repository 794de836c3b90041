package policycmd

import (
	"fmt"
	"io"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/util/clientip"
)

// maxOverrideWarnings keeps a large file from flooding the terminal.
const maxOverrideWarnings = 20

// warnAboutOverrides warns about overrides that may not do what their author expects. p is nil if it is unknown.
func warnAboutOverrides(w io.Writer, p *api.Policy, overrides []api.Override) {
	var all strings.Builder
	for _, o := range overrides {
		warnAboutAddresses(&all, o)
		if p != nil && o.Action == "" {
			warnAboutMissingLimits(&all, p, []api.Override{{Key: o.ID().String(), Limits: o.Limits}})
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

// warnAboutAddresses warns if an override names addresses, but misses the keys that rlstore makes of them.
func warnAboutAddresses(w io.Writer, o api.Override) {
	network, ok := policy.NetworkOfKey(o.Key + o.Network)
	if !ok {
		return
	}
	clientKey := clientip.Key(network.Addr())
	client, _ := policy.NetworkOfKey(clientKey)
	switch {
	case o.Network != "" && network.Bits() > client.Bits():
		fmt.Fprintf(w, "warning: rlhttp.ByIP and /v1/check count IPv6 callers by their /64, so the network %s "+
			"never matches their keys; to match them, use %s\n", o.Network, clientKey)
	case o.Key != "" && network.Bits() < client.Bits():
		fmt.Fprintf(w, "warning: the key %s matches only that text; to match the addresses in it, use --network %s, "+
			"or the field network\n", o.Key, network)
	}
}

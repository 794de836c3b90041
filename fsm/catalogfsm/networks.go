package catalogfsm

import (
	"net/netip"

	"github.com/gaissmai/bart"
)

// networkMap is a persistent map from networks to their overrides. Like those of maps.go, it hides its library's type.
type networkMap struct{ hidden any }

func tableOf(m networkMap) *bart.Table[*override] { return m.hidden.(*bart.Table[*override]) }

func (m networkMap) isEmpty() bool { return m.hidden == nil }

// smallest returns the smallest network that contains all of these addresses, and its override or nil. m must not be empty.
func (m networkMap) smallest(addresses netip.Prefix) (netip.Prefix, *override) {
	network, o, _ := tableOf(m).LookupPrefixLPM(addresses)
	return network, o
}

func (m networkMap) with(list ...*override) networkMap {
	if len(list) == 0 {
		return m
	}
	added := new(bart.Table[*override]) // one union copies far less than many persistent inserts
	for _, o := range list {
		added.Insert(o.network(), o)
	}
	if m.isEmpty() {
		return networkMap{added}
	}
	return networkMap{tableOf(m).UnionPersist(added)}
}

func (m networkMap) without(network netip.Prefix) networkMap {
	if rest := tableOf(m).DeletePersist(network); rest.Size() > 0 {
		return networkMap{rest}
	}
	return networkMap{}
}

package member

import (
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
)

// A node that believed such a plan would open a billion groups, or never start again.
func TestAnImpossibleClusterIsRefused(t *testing.T) {
	id := strings.Repeat("0a", 16)
	some := []Member{{ID: "n1", Raft: "h:1"}}
	good := Plan{ClusterID: id, Shards: MaxInitialShards, Members: some}
	if err := good.Check(); err != nil {
		t.Fatalf("a good plan: %v", err)
	}
	for name, p := range map[string]Plan{
		"nothing":                     {},
		"no members":                  {ClusterID: id, Shards: 1},
		"no id":                       {Shards: 1, Members: some},
		"a short id":                  {ClusterID: id[:30], Shards: 1, Members: some},
		"an id that isn't hex":        {ClusterID: strings.Repeat("xy", 16), Shards: 1, Members: some},
		"no shards":                   {ClusterID: id, Members: some},
		"negative shards":             {ClusterID: id, Shards: -1, Members: some},
		"too many shards":             {ClusterID: id, Shards: api.MaxShards + 1, Members: some},
		"a member without id":         {ClusterID: id, Shards: 1, Members: []Member{{Raft: "h:1"}}},
		"a member without an address": {ClusterID: id, Shards: 1, Members: []Member{{ID: "n1"}}},
		"a member with a long id": {ClusterID: id, Shards: 1,
			Members: []Member{{ID: ID(strings.Repeat("x", api.MaxNodeID+1)), Raft: "h:1"}}},
		"one member twice": {ClusterID: id, Shards: 1, Members: append(some, some...)},
	} {
		if p.Check() == nil {
			t.Errorf("%s is accepted", name)
		}
	}
}

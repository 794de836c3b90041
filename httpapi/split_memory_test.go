package httpapi

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// unreadableShards is a node that can't measure its keys.
type unreadableShards struct{ *testNode }

func (unreadableShards) Footprints(context.Context, api.SlotMap) ([]fsm.Footprint, error) {
	return nil, api.NewProblem(api.NoLeader, "shard 2 has no leader")
}

func TestASplitWarnsOfEachLossOfRoom(t *testing.T) {
	pools := func(n int) (documents string) {
		for i := range n {
			documents += fmt.Sprintf("---\nname: p%d\nlimits: [{rate: 1, per: 1s}]\npool: [{rate: 9, per: 1s}]\n", i)
		}
		return documents
	}
	const poolLoss = "has a pool, so its keys stay in one shard, whose share of bucket-memory falls from 512.0 MiB to 256.0 MiB"
	for name, tc := range map[string]struct {
		policies, memory, split string
		unreadable              bool
		want                    []string // a part of each warning
	}{
		"none":   {memory: "1GiB", split: `"to":16`},
		"a pool": {policies: pools(1), memory: "1GiB", split: `"to":4`, want: []string{"policy p0 " + poolLoss}},
		"many pools": {
			policies: pools(11), memory: "1GiB", split: `"to":4`,
			want: append(slices.Repeat([]string{poolLoss}, 10), "in all, 11 policies with a pool get less memory"),
		},
		"a key set apart": {memory: "1GiB", split: `"key":"acme"`},
		"a tag set apart": {
			memory: "1GiB", split: `"key":"{acme}1"`,
			want: []string{`the tag "{acme}" stay in one shard, whose share of bucket-memory falls from 512.0 MiB to 113.8 MiB`},
		},
		"max_keys": {
			policies: "name: few\nlimits: [{rate: 1, per: 1s}]\nmax_keys: 1000", memory: "1GiB", split: `"to":3`,
			want: []string{"about 250 of 1000 for few"},
		},
		"little room for request ids": {
			memory: "1GiB", split: `"to":64`, want: []string{"request ids, sessions and reservations falls from 384.1 MiB to 12.0 MiB"},
		},
		"enough room for request ids": {memory: "4GiB", split: `"to":64`},
		"much room for request ids":   {memory: "8GiB", split: `"to":64`, want: []string{"together accept up to 6GiB"}},
		"a shard can't be read": {
			memory: "1GiB", split: `"to":4`, unreadable: true, want: []string{"bucket-memory and max_keys: shard 2 has no leader"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			node := newTestNode(t, func(c *Config) {
				c.Cluster = func() (cluster api.Cluster) {
					cluster.Format.Active = header.Newest
					return cluster
				}
				if tc.unreadable {
					c.Catalog = unreadableShards{c.Catalog.(*testNode)}
				}
			})
			if tc.policies != "" {
				node.addPolicies(tc.policies)
			}
			node.put("/v1/cluster/settings", `{"bucket_memory":"`+tc.memory+`"}`)
			got := node.post("/v1/cluster/split", `{"dry_run":true,`+tc.split+`}`)
			var plan api.SplitResponse
			testutil.Equal(t, "the status of "+got.body, got.StatusCode, http.StatusOK)
			testutil.Must(t, json.Unmarshal([]byte(got.body), &plan))
			if !slices.EqualFunc(plan.Warnings, tc.want, strings.Contains) {
				t.Errorf("got the warnings %q, want %q", plan.Warnings, tc.want)
			}
		})
	}
}

package disk

import (
	"bytes"
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
)

func TestAFlippedBitInNodeJSONIsFoundAtTheStart(t *testing.T) {
	rng := newRand(t)
	v := Identity{
		Format: format, NodeID: "n1", ClusterID: strings.Repeat("0a", 16), Shards: 3, Complete: true,
		Members: []Member{{ID: "n1", Raft: "127.0.0.1:9101", HTTP: "http://127.0.0.1:8101"}},
	}
	v.Sum = v.sum()
	content, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		t.Fatal(err)
	}
	for range 500 {
		damaged, at := flipBit(rng, content)
		// Case does not count in a field's name, nor one space more or less.
		if got, err := decodeIdentity(damaged); err == nil && !reflect.DeepEqual(got, v) {
			t.Errorf("byte %d: it is read as %+v", at, got)
		}
	}
}

// A node that believed such a plan would open a billion groups, or never start again.
func TestAnImpossibleClusterIsRefused(t *testing.T) {
	id := strings.Repeat("0a", 16)
	some := []Member{{ID: "n1", Raft: "h:1"}}
	good := Plan{ClusterID: id, Shards: MaxShards, Members: some}
	if err := good.Check(); err != nil {
		t.Fatalf("a good plan: %v", err)
	}
	for name, p := range map[string]Plan{
		"nothing":             {},
		"no members":          {ClusterID: id, Shards: 1},
		"no id":               {Shards: 1, Members: some},
		"a short id":          {ClusterID: id[:30], Shards: 1, Members: some},
		"an id of no digits":  {ClusterID: strings.Repeat("xy", 16), Shards: 1, Members: some},
		"no shards":           {ClusterID: id, Members: some},
		"negative shards":     {ClusterID: id, Shards: -1, Members: some},
		"too many shards":     {ClusterID: id, Shards: MaxShards + 1, Members: some},
		"a member without id": {ClusterID: id, Shards: 1, Members: []Member{{Raft: "h:1"}}},
		"one without address": {ClusterID: id, Shards: 1, Members: []Member{{ID: "n1"}}},
		"one with a long id":  {ClusterID: id, Shards: 1, Members: []Member{{ID: ID(strings.Repeat("x", api.MaxNodeID+1)), Raft: "h:1"}}},
		"one member twice":    {ClusterID: id, Shards: 1, Members: append(some, some...)},
	} {
		if p.Check() == nil {
			t.Errorf("%s is accepted", name)
		}
	}
}

// FuzzIdentity: what is read of a node.json is kept as it was read.
func FuzzIdentity(f *testing.F) {
	id := strings.Repeat("0a", 16)
	m := []Member{{ID: "n1", Raft: "127.0.0.1:9101", HTTP: "http://127.0.0.1:8101"}, {ID: "n2", Raft: "h:1"}}
	for _, v := range []Identity{
		{Format: format, NodeID: "n1"},
		{Format: format, NodeID: "n1", ClusterID: id, Shards: 3, Members: m, Bootstrap: &Plan{ClusterID: id, Shards: 3, Members: m}, Complete: true},
		{Format: format + 1, NodeID: "n1"},
	} {
		b, err := json.Marshal(v)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	f.Add([]byte(`{"format":1,"node_id":"n1","bootstrap":{}}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		// The checksum is right: what is wrong was written so.
		if v := (Identity{}); json.Unmarshal(b, &v) == nil {
			v.Sum = v.sum()
			b, _ = json.Marshal(v)
			if len(b) == 0 {
				t.Fatalf("%+v can't be written", v)
			}
		}
		if v, err := decodeIdentity(b); err == nil {
			checkRoundTrip(t, v)
		}
	})
}

// checkRoundTrip checks that an identity that was taken can be kept and read.
func checkRoundTrip(t *testing.T, v Identity) {
	t.Helper()
	v.Sum = v.sum()
	once, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	again, err := decodeIdentity(once)
	if err != nil {
		t.Fatalf("%s can't be read: %v", once, err)
	}
	if twice, err := json.Marshal(again); err != nil || !bytes.Equal(once, twice) {
		t.Fatalf("%s came back as %s, %v", once, twice, err)
	}
}

package disk

import (
	"bytes"
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/raftnode/member"
)

func TestAFlippedBitInNodeJSONIsFoundAtTheStart(t *testing.T) {
	rng := newRand(t)
	v := Identity{
		Format: format, NodeID: "n1", ClusterID: strings.Repeat("0a", 16), Shards: 3, Complete: true,
		Members: []member.Member{{ID: "n1", Raft: "127.0.0.1:9101", HTTP: "http://127.0.0.1:8101"}},
	}
	v.Sum = v.sum()
	content, err := json.MarshalIndent(v, "", "  ")
	testutil.Must(t, err)
	for range 500 {
		damaged, at := flipBit(rng, content)
		// Some flips are harmless, because JSON ignores white space and the case of field names.
		if got, err := decodeIdentity(damaged); err == nil && !reflect.DeepEqual(got, v) {
			t.Errorf("byte %d: it is read as %+v", at, got)
		}
	}
}

// FuzzIdentity checks that any accepted node.json survives being written and read again.
func FuzzIdentity(f *testing.F) {
	id := strings.Repeat("0a", 16)
	m := []member.Member{{ID: "n1", Raft: "127.0.0.1:9101", HTTP: "http://127.0.0.1:8101"}, {ID: "n2", Raft: "h:1"}}
	for _, v := range []Identity{
		{Format: format, NodeID: "n1"},
		{Format: format, NodeID: "n1", ClusterID: id, Shards: 3, Members: m,
			Bootstrap: &member.Plan{ClusterID: id, Shards: 3, Members: m}, Complete: true},
		{Format: format + 1, NodeID: "n1"},
	} {
		b, err := json.Marshal(v)
		testutil.Must(f, err)
		f.Add(b)
	}
	f.Add([]byte(`{"format":1,"node_id":"n1","bootstrap":{}}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		// Fix the checksum, so that the input reaches the other checks.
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

// checkRoundTrip checks that encoding and decoding don't change an identity.
func checkRoundTrip(t *testing.T, v Identity) {
	t.Helper()
	v.Sum = v.sum()
	once, err := json.Marshal(v)
	testutil.Must(t, err)
	again, err := decodeIdentity(once)
	if err != nil {
		t.Fatalf("%s can't be read: %v", once, err)
	}
	if twice, err := json.Marshal(again); err != nil || !bytes.Equal(once, twice) {
		t.Fatalf("%s came back as %s, %v", once, twice, err)
	}
}

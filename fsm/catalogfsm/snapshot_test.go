package catalogfsm

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/snapshot"
)

func TestABadCatalogSnapshotChangesNothing(t *testing.T) {
	c, _ := testLog(t)
	good := snapshotOf(t, c)
	type rec struct {
		typ  uint8
		body string
	}
	head := rec{1, `{"cluster_id":"c","revision":9,"index":4,"slot_map":{"version":0,"ranges":null}}`}
	pol := func(name string, revision int) rec {
		return rec{2, fmt.Sprintf(`{"name":%q,"limits":[{"name":"x","algorithm":"token_bucket","rate":1,"per":"1s","burst":1}],"mode":"strict","on_unavailable":"closed","enforcement":"enforce","revision":%d}`, name, revision)}
	}
	over := func(key string, revision int) rec {
		return rec{4, fmt.Sprintf(`{"key":%q,"limits":[{"name":"x","algorithm":"token_bucket","rate":1,"per":"1s","burst":1}],"revision":%d}`, key, revision)}
	}
	file := func(h snapshot.Header, recs ...rec) []byte {
		var b bytes.Buffer
		w := snapshot.NewWriter(&b, h)
		for _, r := range recs {
			_ = w.Record(r.typ, []byte(r.body)) // its error sticks
		}
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
		return b.Bytes()
	}
	h := snapshot.Header{Kind: snapshot.KindCatalog, Version: 1, Index: 9}
	other := func(change func(*snapshot.Header)) snapshot.Header {
		o := h
		change(&o)
		return o
	}
	restored(t, file(h, head, pol("a", 1), over("k", 1), over("k*", 1), pol("b", 9))) // the frame of what follows is good
	for name, bad := range map[string][]byte{
		"cut":                   good[:len(good)-1],
		"a shard's":             file(other(func(h *snapshot.Header) { h.Kind = snapshot.KindBuckets }), head),
		"another shard's":       file(other(func(h *snapshot.Header) { h.Shard = 1 }), head),
		"a newer version":       file(other(func(h *snapshot.Header) { h.Version++ }), head),
		"an end before it":      file(other(func(h *snapshot.Header) { h.Index = 3 }), head),
		"empty":                 file(h),
		"no head":               file(h, pol("a", 1)),
		"two heads":             file(h, head, head),
		"an unknown record":     file(h, head, rec{5, "{}"}),
		"disorder":              file(h, head, pol("b", 1), pol("a", 2)),
		"a policy twice":        file(h, head, pol("a", 1), pol("a", 2)),
		"no revision":           file(h, head, pol("a", 0)),
		"a later revision":      file(h, head, pol("a", 10)),
		"an unknown field":      file(h, head, rec{2, strings.Replace(pol("a", 1).body, "{", `{"x":1,`, 1)}),
		"an unsupported mode":   file(h, head, rec{2, strings.Replace(pol("a", 1).body, "strict", "soft", 1)}),
		"a node removed twice":  file(h, rec{1, strings.Replace(head.body, "{", `{"removed":["n1","n1"],`, 1)}),
		"a removed nobody":      file(h, rec{1, strings.Replace(head.body, "{", `{"removed":[""],`, 1)}),
		"no such switch":        file(h, rec{1, strings.Replace(head.body, "{", `{"enforcement":{"enforcement":"x","revision":1},`, 1)}),
		"a past of nobody":      file(h, head, rec{3, `{"revision":1,"change":"override-set","time_ns":1}`}),
		"a past in disorder":    file(h, head, pol("a", 5), rec{3, `{"revision":3,"change":"x","time_ns":1}`}, rec{3, `{"revision":2,"change":"x","time_ns":1}`}),
		"a past to come":        file(h, head, pol("a", 5), rec{3, `{"revision":6,"change":"x","time_ns":1}`}),
		"overrides twice":       file(h, head, pol("a", 5), over("k", 1), over("k", 2)),
		"overrides in disorder": file(h, head, pol("a", 5), over("l", 1), over("k", 2)),
		"an override to come":   file(h, head, pol("a", 5), over("k", 6)),
		"an override of nobody": file(h, head, over("k", 1)),
		"a bad slot map":        file(h, rec{1, strings.Replace(head.body, `"version":0`, `"version":1`, 1)}),
	} {
		t.Run(name, func(t *testing.T) {
			if c.Restore(bytes.NewReader(bad)) == nil {
				t.Error("restored")
			}
			if !bytes.Equal(snapshotOf(t, c), good) {
				t.Error("the state has changed")
			}
		})
	}
}

// A refounded catalog keeps its policies, and the remaining node may be a member again.
func TestResetClusterKeepsThePolicies(t *testing.T) {
	c, _ := testLog(t)
	before := c.View()
	removed := before.Removed[0]
	if err := c.ResetCluster(NewCluster{ID: "new", Revision: before.Revision + 100, Node: removed}); err != nil {
		t.Fatal(err)
	}
	v := restored(t, snapshotOf(t, c)).View()
	if v.ClusterID != "new" || v.Revision != before.Revision+100 || v.IsRemoved(removed) || len(v.Policies) != len(before.Policies) {
		t.Errorf("%+v", v)
	}
}

package catalogfsm

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/snapshot"
)

func TestABadCatalogSnapshotChangesNothing(t *testing.T) {
	m, _ := sampleCatalog(t)
	good := takeSnapshot(t, m)
	type rec struct {
		typ  uint8
		body string
	}
	head := rec{recHead, `{"cluster_id":"c","revision":9,"index":4,"slot_map":{"version":0,"ranges":null}}`}
	const limits = `"limits":[{"name":"x","algorithm":"token_bucket","rate":1,"per":"1s","burst":1}]`
	pol := func(name string, revision int) rec {
		const defaults = `"mode":"strict","on_unavailable":"closed","enforcement":"enforce"`
		return rec{recPolicy, fmt.Sprintf(`{"name":%q,%s,%s,"revision":%d}`, name, limits, defaults, revision)}
	}
	over := func(key string, revision int) rec {
		return rec{recOverride, fmt.Sprintf(`{"key":%q,%s,"revision":%d}`, key, limits, revision)}
	}
	file := func(h snapshot.Header, recs ...rec) []byte {
		var b bytes.Buffer
		w := snapshot.NewWriter(&b, h)
		for _, r := range recs {
			_ = w.Record(r.typ, []byte(r.body)) // Close returns the error
		}
		testutil.Must(t, w.Close())
		return b.Bytes()
	}
	h := snapshot.Header{Kind: snapshot.KindCatalog, Version: 1, Index: 9}
	other := func(change func(*snapshot.Header)) snapshot.Header {
		o := h
		change(&o)
		return o
	}
	loadSnapshot(t, file(h, head, pol("a", 1), over("k", 1), over("k*", 1), pol("b", 9))) // these parts are valid
	for name, bad := range map[string][]byte{
		"truncated":           good[:len(good)-1],
		"wrong kind":          file(other(func(h *snapshot.Header) { h.Kind = snapshot.KindBuckets }), head),
		"wrong shard":         file(other(func(h *snapshot.Header) { h.Group = 1 }), head),
		"a newer version":     file(other(func(h *snapshot.Header) { h.Version = 99 }), head),
		"empty":               file(h),
		"no head":             file(h, pol("a", 1)),
		"two heads":           file(h, head, head),
		"an empty token":      file(h, head, rec{recToken, "{}"}),
		"an unknown field":    file(h, head, rec{recPolicy, strings.Replace(pol("a", 1).body, "{", `{"x":1,`, 1)}),
		"an unsupported mode": file(h, head, rec{recPolicy, strings.Replace(pol("a", 1).body, "strict", "soft", 1)}),
		"unknown enforcement": file(h, rec{
			recHead,
			strings.Replace(head.body, "{", `{"enforcement":{"enforcement":"x","revision":1},`, 1),
		}),
		"history without policy":  file(h, head, rec{recRevision, `{"revision":1,"change":"override-set"}`}),
		"an unknown record":       file(h, head, pol("a", 1), rec{99, "{}"}),
		"an unsupported override": file(h, head, pol("a", 1), over("", 1)),
		"override without policy": file(h, head, over("k", 1)),
		"a bad slot map":          file(h, rec{recHead, strings.Replace(head.body, `"version":0`, `"version":1`, 1)}),
	} {
		t.Run(name, func(t *testing.T) {
			if m.LoadSnapshot(bytes.NewReader(bad)) == nil {
				t.Error("LoadSnapshot succeeded, want an error")
			}
			if !bytes.Equal(takeSnapshot(t, m), good) {
				t.Error("the state has changed")
			}
		})
	}
}

package fsm

import (
	"encoding/binary"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// A repetition gets its first answer or an error. It must never be charged again.
func TestADamagedRequestIDIsNotChargedAgain(t *testing.T) {
	set := testSet("p", 1, 1, second, 5)
	op := wire.Op{Kind: wire.Take, Key: "k", Cost: 2, RequestID: "id"}
	const fields = dedupHead + 1 + len("id") // status, binding limit, number of limits
	for name, damage := range map[string]func(rec []byte){
		"an unknown set":            func(rec []byte) { binary.LittleEndian.PutUint32(rec, 99) },
		"another number of limits":  func(rec []byte) { rec[fields+2] = 0 },
		"more limits than it holds": func(rec []byte) { rec[fields+2] = 200 },
		"an unknown binding limit":  func(rec []byte) { rec[fields+1] = 1 },
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.applyOp(1, set, op)
			damage(r.m.dedup.oldest().record)
			if res := r.applyOp(1, set, op); res.Status != wire.StatusError || res.Code != api.Internal {
				t.Errorf("got %+v, want %s", res, api.Internal)
			}
			if res := r.applyOp(1, set, peek("k")); res.Limits[0].Remaining != 3 {
				t.Errorf("%d tokens are left, want 3", res.Limits[0].Remaining)
			}
		})
	}
}

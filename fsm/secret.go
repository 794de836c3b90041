package fsm

import (
	"errors"
	"slices"

	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/codec"
	"github.com/rlstore/rlstore/internal/wire/formats"
	"github.com/rlstore/rlstore/snapshot"
)

// EncodeSecret returns the entry that gives a shard its cluster's secret for receipts. It has no effect if the shard has
// one already; see Stats.HasSecret.
//
// It needs format 5, and must come before the shard's first operation in that format. Until then, the shard seals its
// receipts with zeros, and it rejects those afterwards.
func EncodeSecret(timestamp uint64, secret wire.Secret) []byte {
	return header.Seal(append(header.Begin(nil, kindSecret), secret[:]...), timestamp)
}

func (st *state) applySecret(body []byte) error {
	if !formats.SealedReceipts.In(st.store.Format) || len(body) != len(wire.Secret{}) {
		return errors.New("a secret needs format 5, and has 16 bytes")
	}
	if st.store.Secret == (wire.Secret{}) {
		st.store.Secret = wire.Secret(body)
	}
	return nil
}

func (c *Capture) writeSecrets(w *snapshot.Writer) {
	if c.store.Secret == (wire.Secret{}) && len(c.secrets) == 0 {
		return
	}
	record := slices.Clone(c.store.Secret[:])
	for _, secret := range c.secrets {
		record = append(record, secret[:]...)
	}
	w.Record(recSecrets, record)
}

func (sr *snapshotReader) readSecrets(r *codec.Reader) {
	st := &sr.state
	copy(st.store.Secret[:], r.Bytes(uint64(len(wire.Secret{}))))
	for r.Len() > 0 && r.Err() == nil {
		var secret wire.Secret
		copy(secret[:], r.Bytes(uint64(len(secret))))
		st.accounting.Inherited = st.accounting.Inherited.With(secret)
	}
}

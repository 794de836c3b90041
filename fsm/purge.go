package fsm

import (
	"encoding/binary"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/wire/codec"
)

// EncodePurge returns an entry that deletes the buckets, the holds and the ledger of a deleted policy, including its
// anonymous part. revision is one at which the catalog didn't have the policy. If a bucket has a newer one, the policy
// was created again, and the entry has no effect. It needs format 4.
func EncodePurge(timestamp uint64, policy string, revision uint64) []byte {
	e := codec.AppendString(header.Begin(nil, kindPurge), policy)
	return header.Seal(binary.AppendUvarint(e, revision), timestamp)
}

func (st *state) applyPurge(body []byte) error {
	policy, revision, err := decodePurge(body)
	if err != nil {
		return err
	}
	anonymous := api.Anonymous(policy)
	isPurged := func(s *bucket.Set) bool { return s.Policy == policy || s.Policy == anonymous }
	if st.store.Sets.HasAny(isPurged) {
		for s, rec := range st.store.All(store.Buckets) {
			if isPurged(s) && store.RevisionIn(s, rec.Words()) > revision {
				return nil
			}
		}
		st.store.Purge(isPurged)
	}
	st.ledger.Purge(policy)
	st.ledger.Purge(anonymous)
	return nil
}

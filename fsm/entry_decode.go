package fsm

import (
	"errors"
	"fmt"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/decide"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/wire/codec"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// opsEntry is a decoded entry of operations.
type opsEntry struct {
	sets      []bucket.Edition // the table of the entry
	batchSets []bucket.Edition // backing array for the sets of the batches
	batches   []decide.Batch
	ops       int
}

// decode reads the body of an entry, except the operations of the batches. It interns the sets.
// It allocates no more than a constant times len(body).
func (e *opsEntry) decode(body []byte, sets *store.Sets, format uint8) error {
	r := codec.NewReader(body)
	e.sets, e.batchSets, e.batches = e.sets[:0], e.batchSets[:0], e.batches[:0]
	e.ops = 0
	for n := r.Uvarint(); uint64(len(e.sets)) < n; {
		encoded := r.Text()
		if r.Err() != nil {
			return codec.ErrMalformed
		}
		s, err := sets.Intern(encoded, format)
		if err != nil {
			return fmt.Errorf("set %d: %w", len(e.sets), err)
		}
		if formats.FirstUseWindows.In(s.Set.Needs) && s.Set.Needs > format { // Intern has checked the earlier formats
			return fmt.Errorf("set %d: it needs format %d", len(e.sets), s.Set.Needs)
		}
		e.sets = append(e.sets, s)
	}
	for r.Len() > 0 {
		in, err := e.decodeBatch(r)
		if err != nil {
			return fmt.Errorf("batch %d: %w", len(e.batches), err)
		}
		in.Format = format
		e.batches = append(e.batches, in)
		e.ops += in.N
	}
	if len(e.batches) == 0 {
		return errors.New("there are no batches")
	}
	return nil
}

func (e *opsEntry) decodeBatch(r *codec.Reader) (in decide.Batch, err error) {
	in.ReadHeader(r)
	if r.Err() != nil {
		return in, r.Err()
	}
	in.Offset = uint32(e.ops)
	first := len(e.batchSets)
	for n := r.Uvarint(); n > 0; n-- {
		i := r.Uvarint()
		if r.Err() != nil || i >= uint64(len(e.sets)) {
			return in, fmt.Errorf("set %d of %d", i, len(e.sets))
		}
		e.batchSets = append(e.batchSets, e.sets[i])
	}
	in.Sets = e.batchSets[first:len(e.batchSets):len(e.batchSets)]
	n := r.Uvarint()
	if n == 0 || n > api.MaxBatch {
		return in, fmt.Errorf("%d operations, not 1 to %d", n, api.MaxBatch)
	}
	in.N, in.Ops = int(n), r.Bytes(r.Uvarint())
	if r.Err() != nil || in.N > len(in.Ops)/3 { // the shortest operation has 3 bytes
		return in, codec.ErrMalformed
	}
	return in, nil
}

// decodeSlots reads the body of an entry made by [EncodeSlots].
func decodeSlots(body []byte, shard uint32) (o store.Slots, err error) {
	r := codec.NewReader(body)
	o.Version = r.Uvarint()
	for n := r.Uvarint(); n > 0 && r.Err() == nil; n-- {
		from, to, owner := r.Fixed(2), r.Fixed(2), r.Fixed(4)
		if err := o.AddRange(from, to, owner == uint64(shard)); err != nil {
			return o, err
		}
	}
	return o, r.End()
}

// decodeClock reads the body of an entry made by [EncodeClock].
func decodeClock(body []byte) (offset int64, err error) {
	r := codec.NewReader(body)
	offset = int64(r.Fixed(8))
	if offset < -maxWallOffset || offset > maxWallOffset {
		return 0, errors.New("the clock offset is out of range")
	}
	return offset, r.End()
}

// decodePurge reads the body of an entry made by [EncodePurge].
func decodePurge(body []byte) (policy string, revision uint64, err error) {
	r := codec.NewReader(body)
	policy, revision = r.Text(), r.Uvarint()
	return policy, revision, r.End()
}

// decodeMemoryLimit reads the body of an entry made by [EncodeMemoryLimit].
func decodeMemoryLimit(body []byte) (limit int64, err error) {
	r := codec.NewReader(body)
	limit = int64(r.Uvarint())
	if limit < 0 || limit > MaxMemoryLimit {
		return 0, errors.New("the memory limit is out of range")
	}
	return limit, r.End()
}

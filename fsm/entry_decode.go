package fsm

import (
	"errors"
	"fmt"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/codec"
	"github.com/rlstore/rlstore/internal/wire"
)

// batch is a decoded batch of an entry. Its operations are still encoded.
type batch struct {
	wire.Batch           // without Policies; Ops aliases the entry, and has the operations that are not decoded yet
	sets       []edition // the limits of its policies
	decoded    int       // how many operations decodeNext has returned
	offset     uint32    // number of its first operation in the entry
}

// opsEntry is a decoded entry of operations.
type opsEntry struct {
	sets      []edition // the table of the entry
	batchSets []edition // backing array for batch.sets
	batches   []batch
	ops       int
}

// decode reads the body of an entry, except the operations of the batches. It interns the sets.
// It allocates no more than a constant times len(body).
func (e *opsEntry) decode(body []byte, sets *internedSets, format uint8) error {
	r := codec.NewReader(body)
	e.sets, e.batchSets, e.batches = e.sets[:0], e.batchSets[:0], e.batches[:0]
	e.ops = 0
	for n := r.Uvarint(); uint64(len(e.sets)) < n; {
		encoded := r.Text()
		if r.Err() != nil {
			return codec.ErrMalformed
		}
		s, err := sets.intern(encoded, format)
		if err != nil {
			return fmt.Errorf("set %d: %w", len(e.sets), err)
		}
		e.sets = append(e.sets, s)
	}
	for r.Len() > 0 {
		in, err := e.decodeBatch(r)
		if err != nil {
			return fmt.Errorf("batch %d: %w", len(e.batches), err)
		}
		e.batches = append(e.batches, in)
		e.ops += in.N
	}
	if len(e.batches) == 0 {
		return errors.New("there are no batches")
	}
	return nil
}

func (e *opsEntry) decodeBatch(r *codec.Reader) (in batch, err error) {
	in.ReadHeader(r)
	if r.Err() != nil {
		return in, r.Err()
	}
	in.offset = uint32(e.ops)
	first := len(e.batchSets)
	for n := r.Uvarint(); n > 0; n-- {
		i := r.Uvarint()
		if r.Err() != nil || i >= uint64(len(e.sets)) {
			return in, fmt.Errorf("set %d of %d", i, len(e.sets))
		}
		e.batchSets = append(e.batchSets, e.sets[i])
	}
	in.sets = e.batchSets[first:len(e.batchSets):len(e.batchSets)]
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

// decodeNext decodes the batch's next operation into op.
func (in *batch) decodeNext(op *operation) (err error) {
	if op.Op, in.Ops, err = wire.CutOp(in.Ops); err != nil {
		return fmt.Errorf("operation %d: %w", in.decoded, err)
	}
	op.caller = in.CallerID
	op.offset = in.offset + uint32(in.decoded)
	if !op.Kind.ActsOnHold() {
		if op.PolicyIndex >= len(in.sets) {
			return fmt.Errorf("operation %d: policy %d of %d", in.decoded, op.PolicyIndex, len(in.sets))
		}
		op.locate(in.sets[op.PolicyIndex])
	}
	in.decoded++
	if in.decoded == in.N && len(in.Ops) != 0 {
		return errors.New("there are bytes after its last operation")
	}
	return nil
}

// decodeSlots reads the body of an entry made by [EncodeSlots].
func decodeSlots(body []byte, shard uint32) (o ownedSlots, err error) {
	r := codec.NewReader(body)
	o.version = r.Uvarint()
	for n := r.Uvarint(); n > 0 && r.Err() == nil; n-- {
		from, to, owner := r.Fixed(2), r.Fixed(2), r.Fixed(4)
		if err := o.add(from, to, owner == uint64(shard)); err != nil {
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

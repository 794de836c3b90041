package fsm

import (
	"slices"

	"github.com/rlstore/rlstore/fsm/internal/table"
)

// applyEach applies the operations of a batch in order. It decodes several at a time, to prefetch their records.
func (m *Machine) applyEach(in *batch, reply *replyWriter) error {
	buf, usedOps := &m.buffers, 0
	metered := slices.ContainsFunc(in.sets, func(e edition) bool { return e.set.meters != nil })
	for in.decoded < in.N {
		first := in.decoded
		if err := m.decodeAhead(in); err != nil {
			return err
		}
		n := in.decoded - first
		if n > 1 {
			if m.table.Prefetch(buf.hashes[:n]); metered {
				m.ledger.Prefetch(buf.hashes[:n])
			}
		}

		for i, end := 0, 0; i < n; i = end {
			t := &buf.takes[i]
			if end = i + 1; t.Budget.Count != 0 {
				if end = min(n, i+int(t.Budget.Count)); m.takePlainBudgets(buf.takes[i:end], buf.hashes[i:end], reply) {
					continue
				}
			} else if t.edition != nil && t.set.plain && m.tryPlain(t, buf.hashes[i]) {
				m.finishPlain(t, reply)
				continue
			}

			for j := i; j < end; j++ {
				if op := &buf.ops[j]; buf.takes[j].edition != nil {
					buf.takes[j].expand(op, buf.hashes[j])
					op.caller, op.offset = in.CallerID, in.offset+uint32(first+j)
				}
			}
			m.applyRequest(buf.ops[i:end], reply)
			usedOps = max(usedOps, end)
		}
	}

	buf.bucket.key = "" // so that the entry can be freed
	clear(buf.takes[:min(in.N, len(buf.takes))])
	clear(buf.ops[:usedOps])
	return nil
}

// decodeAhead decodes as many whole requests as fit into the buffers. Each of buffers.takes has its Budget, even if the
// operation is in buffers.ops.
func (m *Machine) decodeAhead(in *batch) error {
	buf := &m.buffers
	for i := range min(table.MaxPrefetch, in.N-in.decoded) {
		t, rest, plain := &buf.takes[i], in.Ops, false
		if !m.options.noShortcut {
			buf.hashes[i], plain = in.cutPlainTake(t)
		}
		if !plain {
			if err := in.decodeNext(&buf.ops[i]); err != nil {
				return err
			}
			buf.hashes[i], t.Budget = buf.ops[i].bucketHash, buf.ops[i].Budget
		}
		if i+int(t.Budget.Count-t.Budget.Index) > table.MaxPrefetch {
			in.Ops, buf.ops[i] = rest, operation{}
			in.decoded--
			break
		}
	}
	return nil
}

// applyRequest applies a single operation, or the budgets of one request.
func (m *Machine) applyRequest(ops []operation, reply *replyWriter) {
	buf := &m.buffers
	if ops[0].isBudget() {
		buf.budgets.run(m, ops, reply)
		return
	}
	buf.result.reset()
	if e := m.applyOp(&ops[0], &buf.bucket, &buf.result); e.failed() {
		reply.addErrors(e, 1)
	} else {
		reply.add(&buf.result)
	}
}

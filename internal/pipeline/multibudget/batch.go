package multibudget

import (
	"iter"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// Writer adds requests to a batch, which names each policy once. The zero value is ready for use.
type Writer struct {
	wire.Batch
	indexes map[policyID]int // into Policies; nil while searching them is faster
}

type policyID struct{ name, inline string }

// fewPolicies is how many policies a Writer searches before it builds a map. Most batches have one.
const fewPolicies = wire.MaxBudgets

// Add appends an operation for each budget of r.
func (w *Writer) Add(r *Request) {
	op := r.OpAt(0)
	if !op.Kind.ActsOnHold() {
		op.PolicyIndex = w.indexOf(policyID{r.Policy, r.Inline})
	}
	w.Batch.Add(op)
	for i, b := range r.Also {
		op = r.OpAt(1 + i)
		op.PolicyIndex = w.indexOf(policyID{name: b.Policy})
		w.Batch.Add(op)
	}
}

// indexOf returns the index of a policy in the batch. It adds the policy if necessary.
func (w *Writer) indexOf(id policyID) int {
	for i := range min(len(w.Policies), fewPolicies) {
		if ref := &w.Policies[i]; ref.Name == id.name && string(ref.Inline) == id.inline {
			return i
		}
	}
	if i, known := w.indexes[id]; known {
		return i
	}
	i, ref := len(w.Policies), wire.PolicyRef{Name: id.name}
	if id.inline != "" {
		ref = wire.PolicyRef{Inline: []byte(id.inline)}
	}
	w.Policies = append(w.Policies, ref)
	if i == fewPolicies {
		w.indexes = map[policyID]int{}
	}
	if i >= fewPolicies {
		w.indexes[id] = i
	}
	return i
}

// Split iterates over the requests of a batch, and yields the operations of each. They are only valid until the next
// request. Like [wire.Batch.All], it panics if the batch is malformed.
func Split(b *wire.Batch) iter.Seq2[int, []wire.Op] {
	return func(yield func(int, []wire.Op) bool) {
		buffer := make([]wire.Op, 1)
		if b.HasBudgets() { // clearing the larger buffer would slow down a single take
			buffer = make([]wire.Op, wire.MaxBudgets)
		}
		request, n := 0, 0
		for rest := b.Ops; len(rest) > 0; {
			op := &buffer[n]
			rest = cut(op, rest)
			n++
			if op.Budget.HasNext() {
				continue
			}
			if !yield(request, buffer[:n]) {
				return
			}
			request, n = request+1, 0
		}
	}
}

// cut decodes the first operation of ops into op, and returns the others.
func cut(op *wire.Op, ops []byte) (rest []byte) {
	var take wire.PlainTake
	if size := take.Cut(ops); size > 0 { // most are, and this is faster
		*op = wire.Op{}
		op.Kind, op.PolicyIndex, op.Cost, op.Key = wire.Take, take.PolicyIndex, take.Cost, take.Key
		op.WantsReceipt, op.Budget = take.WantsReceipt, take.Budget
		return ops[size:]
	}
	var err error
	if *op, rest, err = wire.CutOp(ops); err != nil {
		panic(err)
	}
	return rest
}

// Requests undoes [Writer.Add] for a batch that a Writer has made.
func Requests(b *wire.Batch) iter.Seq[Request] {
	return func(yield func(Request) bool) {
		for _, ops := range Split(b) {
			if !yield(join(ops, b.Policies)) {
				return
			}
		}
	}
}

// join returns the request that has these operations.
func join(ops []wire.Op, policies []wire.PolicyRef) Request {
	r := Request{Op: ops[0]}
	r.PolicyIndex, r.Budget = 0, wire.Budget{}
	if !r.Kind.ActsOnHold() {
		own := &policies[ops[0].PolicyIndex]
		r.Policy, r.Inline = own.Name, string(own.Inline)
	}
	if len(ops) == 1 {
		return r
	}
	r.Also = make([]api.Budget, len(ops)-1)
	for i := range r.Also {
		op := &ops[1+i]
		r.Also[i] = api.Budget{Policy: policies[op.PolicyIndex].Name, Key: op.Key}
	}
	if r.Kind == wire.Refund {
		for i := range ops {
			r.Receipts = append(r.Receipts, ops[i].Receipt)
		}
	}
	return r
}

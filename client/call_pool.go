package client

import (
	"slices"
	"time"

	"github.com/rlstore/rlstore/client/internal/sender"
)

// callMemory holds the buffers that later calls reuse. That saves a third of the instructions of a take.
//
// Reuse is safe because nothing refers to a call that has ended: [storeCall.wait] returns only after the senders
// have returned all parts, and the timer has stopped or its nil has been received.
type callMemory struct {
	items     []*sender.Item // they point into array
	array     []sender.Item
	parts     []*sender.Part    // those of this call; beyond its length are those of earlier ones
	returned  chan *sender.Part // has room for a part per item, and for the timer's nil
	timer     *time.Timer       // nil until it is needed
	oneResult [1]BatchResult
}

// newCall returns a call that starts now, with room for n items.
func (c *Client) newCall(n int, results []BatchResult) *storeCall {
	cl, _ := c.calls.Get().(*storeCall)
	if cl == nil {
		cl = &storeCall{c: c}
	}
	cl.start, cl.timeout, cl.results = time.Now(), c.timeout, results
	if cap(cl.array) < n {
		cl.items, cl.array, cl.returned = make([]*sender.Item, 0, n), make([]sender.Item, 0, n), make(chan *sender.Part, n+1)
	}
	return cl
}

// maxReusedItems keeps the memory of large batches out of the pool, where any take could hold on to it.
const maxReusedItems = 64

// free allows a finished call to be reused.
func (cl *storeCall) free() {
	if cap(cl.array) <= maxReusedItems {
		cl.atomic, cl.trace, cl.lease, cl.results, cl.extra = false, "", nil, nil, extraResults{}
		cl.items, cl.array = cl.items[:0], cl.array[:0]
		cl.c.calls.Put(cl)
	}
}

// add adds a copy of an item, whose result belongs in results[index].
func (cl *storeCall) add(it *sender.Item, index int) {
	cl.array = append(cl.array, *it)
	added := &cl.array[len(cl.array)-1]
	added.Index = index
	cl.items = append(cl.items, added)
}

// addPart adds a part without items to cl.parts.
func (cl *storeCall) addPart() {
	n := len(cl.parts)
	if cl.parts = slices.Grow(cl.parts, 1)[:n+1]; cl.parts[n] == nil {
		cl.parts[n] = &sender.Part{Receiver: cl}
	}
	p := cl.parts[n]
	p.Items, p.Atomic, p.Trace, p.Return = p.Items[:0], cl.atomic, cl.trace, cl.returned
}

package main

import (
	"container/heap"
	"math/rand/v2"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// epoch is the time of day at which a world begins: 40 seconds before a month ends.
var epoch = time.Date(2027, time.January, 31, 23, 59, 20, 0, time.UTC)

// world runs events in virtual time. Its home is one shard with one policy, and applies each batch at once.
type world struct {
	rng    *rand.Rand
	now    time.Duration
	events events
	added  uint64 // events so far

	set      *policy.Set
	shard    *fsm.Machine
	index    uint64 // of the shard's last entry
	homeOps  int64  // operations that have reached home
	requests int64  // the batches in which they came

	overdraws bool // denied takes are charged, as for Envoy

	// onAdmit is called at the moment when an edge or home allows a take. It may be nil.
	onAdmit func(cost int64)
}

func newWorld(seed uint64, p *api.Policy) *world {
	w := &world{rng: rand.New(rand.NewPCG(seed, 0)), set: policy.Resolve(p), shard: fsm.New(1, fsm.Options{})}
	slots := api.EvenSlotMap(1)
	w.apply(fsm.EncodeSlots(w.timestamp(), slots.Version, slots.Ranges))
	w.apply(fsm.EncodeClock(w.timestamp(), epoch.UnixNano()))
	return w
}

// timestamp returns the cluster time. It starts at one hour, because 0 means "never".
func (w *world) timestamp() uint64 { return uint64(time.Hour + w.now) }

func (w *world) apply(entry []byte) *fsm.Applied {
	w.index++
	header.SetFormat(entry, header.Newest)
	return must(w.shard.Apply(w.index, entry))
}

// decide applies a batch of operations at home.
func (w *world) decide(ops []wire.Op) []wire.Result {
	var batch wire.Batch
	batch.AddPolicy(w.set.Policy)
	for _, op := range ops {
		batch.Add(op)
	}
	var entry fsm.EntryWriter
	entry.Add(&batch, []*policy.Set{w.set})
	reply := must(wire.DecodeReply(w.apply(entry.Seal(w.timestamp())).Answer(0)))
	results := make([]wire.Result, len(ops))
	for i := range results {
		must(reply.Next(&results[i]))
		if ops[i].Kind == wire.Take && results[i].Status == wire.StatusAllowed {
			w.admit(ops[i].Cost)
		}
	}
	w.requests++
	w.homeOps += int64(len(ops))
	return results
}

func (w *world) admit(cost int64) {
	if w.onAdmit != nil {
		w.onAdmit(cost)
	}
}

// must panics on an error. The world makes its own input, so an error is a bug.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func (w *world) after(d time.Duration, do func()) {
	w.added++
	heap.Push(&w.events, &event{w.now + d, w.added, do})
}

// atRandom calls do at independent random moments, perSecond() times a second on average.
func (w *world) atRandom(perSecond func() float64, do func()) {
	w.after(time.Duration(w.rng.ExpFloat64()/perSecond()*float64(time.Second)), func() {
		do()
		w.atRandom(perSecond, do)
	})
}

// run lets time pass.
func (w *world) run(d time.Duration) {
	end := w.now + d
	for len(w.events) > 0 && w.events[0].at <= end {
		e := heap.Pop(&w.events).(*event)
		w.now = e.at
		e.do()
	}
	w.now = end
}

type event struct {
	at    time.Duration
	order uint64 // among events at the same time
	do    func()
}

// events is a heap with the next event at the top.
type events []*event

func (h events) Len() int      { return len(h) }
func (h events) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h *events) Push(e any)   { *h = append(*h, e.(*event)) }

func (h events) Less(i, j int) bool {
	return h[i].at < h[j].at || h[i].at == h[j].at && h[i].order < h[j].order
}

func (h *events) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}

package sim

import (
	"context"
	"fmt"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/check"
	"github.com/rlstore/rlstore/fsm"
)

// recordBytes is how much memory a shard has for the records of callers. It is so small that greedy
// callers can use up their share, and ten times what another caller needs.
const recordBytes = 1 << 20

func init() { fsm.MaxQuotaBytes = recordBytes }

// runGreedy takes as much as the store allows, until ctx ends. Each session, reservation, request id
// and key is new, and as large as possible.
func (c *caller) runGreedy(ctx context.Context) {
	for pause(ctx, upTo(c.rng, c.w.pace)) == nil {
		op := &check.Op{
			Greedy: true, Kind: check.Take, Cost: 1 + c.rng.Int64N(3),
			Policy: c.anyPolicy(), Key: fmt.Sprintf("{t%d}-%0500d", c.rng.IntN(6), c.rng.Uint64()),
		}
		b := &api.Batch{}
		take := api.Op{Policy: b.Ref(op.Policy), Key: op.Key, Cost: op.Cost}
		switch c.rng.IntN(4) {
		case 0:
			b.Session = api.Session{ID: c.random(), Seq: 1}
		case 1:
			op.RequestID = fmt.Sprintf("%064d", c.rng.Uint64())
			take.RequestID = op.RequestID
		default:
			op.Kind, op.TTLMS = check.Reserve, api.MaxTTL
			take.Kind, take.Hold = api.Reserve, &api.Hold{ID: c.newHoldID(op.Key), TTL: op.TTLMS}
			op.Hold = take.Hold.ID[:]
		}
		b.Add(take)
		c.viaBinary(op, b)
	}
}

func (c *caller) random() (b [16]byte) {
	for i := range b {
		b[i] = byte(c.rng.Uint32())
	}
	return b
}

// findMemoryShortages replays the logs to find where a shard ran out of memory. See [check.Input] for the results.
func (w *world) findMemoryShortages(replicas []*check.Replica) (over map[api.Commit]bool, sources map[api.Commit]string) {
	over, sources = map[api.Commit]bool{}, map[api.Commit]string{}
	for group := uint32(1); group <= uint32(w.shards); group++ {
		m := fsm.NewBuckets(group)
		for _, e := range entriesOf(replicas, group) {
			a, err := m.Apply(e.Index, e.Data)
			if err != nil {
				panic(err) // the nodes have applied it
			}
			at := api.Commit{Shard: group, Index: e.Index}
			for _, encoded := range a.Replies {
				r, err := api.DecodeReply(encoded)
				if err != nil {
					panic(err)
				}
				var res api.Result
				for range r.N {
					if _, err := r.Next(&res); err != nil {
						panic(err)
					}
					if res.Status == api.StatusError && res.Code == api.TooManyRequests {
						over[at] = true
					} else if !res.Status.Bare() {
						sources[at] = r.Sets[res.Set].SourceName()
					}
					at.Offset++
				}
			}
		}
	}
	return over, sources
}

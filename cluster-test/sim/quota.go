package sim

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/check"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/internal/wire"
)

// recordBytes is how much memory a shard has for the records of callers. It is so small that greedy
// callers can use up their share, and ten times what another caller needs.
const recordBytes = 1 << 20

func init() { fsm.MaxQuotaBytes = recordBytes }

// findMemoryShortages replays the logs to find where a shard ran out of memory. See [check.Input] for the results.
func (w *world) findMemoryShortages(replicas []*check.Replica) (over map[api.Commit]bool, sources map[api.Commit]string) {
	over, sources = map[api.Commit]bool{}, map[api.Commit]string{}
	for group := uint32(1); group <= uint32(w.shards); group++ {
		m := fsm.New(group)
		for _, e := range entriesOf(replicas, group) {
			a, err := m.Apply(e.Index, e.Data)
			if err != nil {
				panic(err) // the nodes have applied it
			}
			at := api.Commit{Shard: group, Index: e.Index}
			for _, encoded := range a.Replies {
				r, err := wire.DecodeReply(encoded)
				if err != nil {
					panic(err)
				}
				var res wire.Result
				for range r.N {
					if _, err := r.Next(&res); err != nil {
						panic(err)
					}
					if res.Status == wire.StatusError && res.Code == api.TooManyRequests {
						over[at] = true
					} else if res.Status.HasLimits() {
						sources[at] = r.Sets[res.Set].SourceName()
					}
					at.Offset++
				}
			}
		}
	}
	return over, sources
}

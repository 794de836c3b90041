package membucket

import (
	"hash/maphash"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/internal/wire"
)

// hotTakes is how many takes a key needs within one sync interval, or within a quarter of a lease's lifetime, to be
// served from memory. For fewer takes, the requests for a lease or a sync cost more than they save. A key stays
// in memory while it gets that many in twice the time.
const hotTakes = 5

// recentTakes counts the takes that the cluster has decided, to find the hot keys. It is safe for concurrent use.
//
// Every take of a quiet key pays for it, so it is a cache of 32 KiB without a lock. Concurrent takes may count as
// one, and other keys may evict a count. So under heavy load, a key needs more takes to be hot. That is useful:
// batches are large then, and a take in a large batch costs far less than a lease or a sync.
type recentTakes struct {
	seed   maphash.Seed
	groups [1 << 10][4]atomic.Uint64 // a key's hash chooses the group
}

// A count is packed into 64 bits. From the top: 20 bits of the key's hash, when the count ends in milliseconds (41
// bits last for 69 years), and the number of takes.
const (
	hashShift  = 44
	untilShift = 3 // hotTakes must fit below it
)

// isHot counts a take, and reports whether its key is hot.
func (r *recentTakes) isHot(now instant, id entryID, set *wire.LimitSet) bool {
	hash := maphash.String(r.seed, id.key) + 3*maphash.String(r.seed, id.policy)
	group, millis := &r.groups[hash%uint64(len(r.groups))], uint64(now)/1e6
	slot := &group[(hash>>32+millis)%uint64(len(group))] // evicted if none is free
	for i := range group {
		switch c := group[i].Load(); {
		case c%(1<<hashShift)>>untilShift <= millis:
			slot = &group[i]
		case c>>hashShift != hash>>hashShift:
		case c%(1<<untilShift)+1 >= hotTakes:
			return true
		default:
			group[i].Store(c + 1)
			return false
		}
	}
	until := millis + uint64(reportInterval(set).Milliseconds())
	slot.Store(hash>>hashShift<<hashShift | until<<untilShift | 1)
	return false
}

// reportInterval returns how often a key in memory needs the cluster.
func reportInterval(set *wire.LimitSet) time.Duration {
	if set.Mode == wire.ModeSoft {
		return fromMillis(set.SyncIntervalMS)
	}
	return fromMillis(set.LeaseTTLMS) / 4
}

// gainsFromMemory reports whether op, which the cluster has answered with res, is a take that memory could have
// decided.
func gainsFromMemory(op *wire.Op, set *wire.LimitSet, res *wire.Result) bool {
	if op.Kind != wire.Take || !CanDecide(op) {
		return false
	}
	if !clusterDenies(op) {
		return true
	}
	// A lease would keep later takes from waiting for the next window.
	blocksWaits := op.MaxWaitMS != 0 && set.Mode == wire.ModeLeased &&
		slices.ContainsFunc(set.Limits, func(l wire.Limit) bool { return isWindow(&l) })
	return res.Status == wire.StatusAllowed && res.WaitUS == 0 && !blocksWaits
}

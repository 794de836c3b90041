package membucket

import (
	"math"
	"sync/atomic"
)

// Stats holds the current number of entries, and running totals of leased tokens.
type Stats struct {
	Entries  int
	Granted  int64 // excludes leases whose reply was lost
	Spent    int64 // from leases that have ended
	Returned int64 // unspent
}

// Stats returns the table's statistics.
func (t *Table) Stats() Stats {
	return Stats{Entries: t.Len(), Granted: t.stats.granted.Load(), Spent: t.stats.spent.Load(), Returned: t.stats.returned.Load()}
}

// saturatingCounter stops at 2^63-1.
type saturatingCounter struct{ atomic.Int64 }

func (c *saturatingCounter) add(n int64) {
	for {
		sum := c.Load()
		if c.CompareAndSwap(sum, sum+min(n, math.MaxInt64-sum)) {
			return
		}
	}
}

package transport

import (
	"math"
	"sync/atomic"
	"time"
)

// epoch is earlier than any moment, and has a reading of the monotonic clock.
var epoch = time.Now().Add(-time.Second)

// moment is a time that goroutines share. The zero value is long ago.
type moment struct{ sinceEpoch atomic.Int64 }

func (m *moment) setNow() { m.sinceEpoch.Store(int64(time.Since(epoch))) }
func (m *moment) clear()  { m.sinceEpoch.Store(0) }

func (m *moment) age() time.Duration {
	if at := m.sinceEpoch.Load(); at != 0 {
		return time.Since(epoch) - time.Duration(at)
	}
	return math.MaxInt64
}

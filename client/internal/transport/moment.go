package transport

import (
	"math"
	"sync/atomic"
	"time"
)

// moment is a time that goroutines share. The zero value is long ago.
type moment struct{ at atomic.Pointer[time.Time] }

func (m *moment) setNow() { m.at.Store(new(time.Now())) }
func (m *moment) clear()  { m.at.Store(nil) }

func (m *moment) age() time.Duration {
	if at := m.at.Load(); at != nil {
		return time.Since(*at)
	}
	return math.MaxInt64
}

package pace

import (
	"cmp"
	"time"
)

// floorWindow is how long a [Floor] remembers a sample at least. It forgets it within twice that time.
const floorWindow = 2 * time.Second

// Floor is the shortest of the recent times of something. Even on a busy machine, some attempts meet no queue, so this
// is the time that they can't avoid.
type Floor struct {
	value time.Duration
	next  time.Duration // the shortest in the current window; 0 if that has no samples
	since time.Time     // the start of that window
}

// Get returns the floor, or 0 if there are no samples.
func (f *Floor) Get() time.Duration { return f.value }

// Add adds a sample.
func (f *Floor) Add(d time.Duration) {
	d = max(d, 1)
	f.value, f.next = min(d, cmp.Or(f.value, d)), min(d, cmp.Or(f.next, d))
	if time.Since(f.since) >= floorWindow {
		f.value = f.next
		f.Keep()
	}
}

// Keep begins a new window, without forgetting the floor.
func (f *Floor) Keep() { f.next, f.since = 0, time.Now() }

package replica

import "time"

const (
	// sparePause is the longest that pauseIfSpare waits. If another follower stalls, a take waits at most
	// this much longer.
	sparePause = 10 * time.Millisecond
	// spareLag is the lag, in entries, at which a pause ends early. It is half the lag that still counts as
	// caught up.
	spareLag = 8
)

// pauseIfSpare waits if the others have committed an entry before this follower stored it. The follower then
// gets its next entries all at once, which saves a call and a disk sync for each. Its heartbeats don't wait.
// See docs/decisions/0022.
func pauseIfSpare(stored uint64, committed func() uint64) {
	for end := time.Now().Add(sparePause); time.Now().Before(end); time.Sleep(time.Millisecond) {
		if index := committed(); index < stored || index >= stored+spareLag {
			return
		}
	}
}

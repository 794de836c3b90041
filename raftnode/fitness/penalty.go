package fitness

import "time"

const (
	// maxDoublings limits a penalty to 128 times the first.
	maxDoublings = 7
	// forgiveAfter is how long after the end of a penalty the next one counts as the first again.
	forgiveAfter = time.Hour
)

// Penalty keeps a node from leading for twice as long each time. Some faults show only while a node leads, so the only
// test is to let it try again. The zero value is no penalty.
type Penalty struct {
	doublings int
	until     time.Time
}

// Impose starts the next penalty, or restarts the one that is in force. The first one lasts for first.
func (p *Penalty) Impose(first time.Duration) {
	switch {
	case time.Since(p.until) > forgiveAfter:
		p.doublings = 0
	case !p.InForce():
		p.doublings = min(p.doublings+1, maxDoublings)
	}
	p.until = time.Now().Add(first << p.doublings)
}

// InForce reports whether the node must still wait.
func (p *Penalty) InForce() bool { return time.Now().Before(p.until) }

// Package leader defines the leadership information that the Raft groups pass to the limiter, so that neither has to
// import the other.
package leader

import (
	"context"
	"time"
)

// Info is what a node knows about the leader of a shard.
type Info struct {
	MemberID string
	HTTP     string // base URL of its API; may be empty
	Local    bool   // it is this node
	Known    bool   // there is a leader that is ready; if not, the fields above are empty

	// LeaderlessFor is how long the shard has had no leader at all, as far as this node knows.
	LeaderlessFor time.Duration
	// Next ends when this node learns that a new leader is serving. If it is nil, there never will be one.
	Next context.Context
}

package directory

import (
	"math/rand/v2"
	"time"
)

const (
	// standbyInterval is the mean time after which a client in use checks its connections to all nodes.
	standbyInterval = 2 * time.Second
	// slowFactor puts that off while answers are slow: by a second if they take 10 ms.
	slowFactor = 100
)

// prepareFailover keeps a connection to each node, so that a new leader gets no handshakes from all clients at once.
// Call it after each answer, with the time that this took apart from the network.
//
// It begins only after a second or more, because a command needs no such connections. Slow answers put it off,
// because handshakes would make them slower, such as when all servers start together.
func (d *Directory) prepareFailover(took time.Duration) {
	due := d.nextStandby.Load()
	if due != nil && time.Since(*due) < took*slowFactor {
		return
	}
	next := time.Now().Add(standbyInterval/2 + rand.N(standbyInterval))
	if !d.nextStandby.CompareAndSwap(due, &next) || due == nil {
		return
	}
	for _, n := range d.Nodes() {
		n.KeepConnected()
	}
}

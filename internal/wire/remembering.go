package wire

import (
	"bytes"
	"encoding/binary"
	"math"
	"time"
)

// WithRemembering returns a copy of a reply that says for how long its denials may be repeated. durationOf returns the
// remember_denials of a policy.
//
// Older clients reject any addition, except in four spare bytes of the header. So the reply gets the shortest duration
// among its first 16 sets. That only makes a process ask the store sooner.
func WithRemembering(reply []byte, durationOf func(policy string) time.Duration) []byte {
	r, err := decodeReply(reply)
	if err != nil {
		return reply
	}
	var sets uint16
	shortest := math.MaxUint16 * time.Millisecond
	for i := range min(len(r.Sets), 16) {
		if d := durationOf(r.Sets[i].Policy); d > 0 {
			sets, shortest = sets|1<<i, min(shortest, d)
		}
	}
	reply = bytes.Clone(reply) // a shard may keep it for a retry
	binary.LittleEndian.PutUint16(reply[36:], uint16(shortest.Milliseconds()))
	binary.LittleEndian.PutUint16(reply[38:], sets)
	return reply
}

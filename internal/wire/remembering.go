package wire

import (
	"bytes"
	"encoding/binary"
	"math"
	"time"

	"github.com/rlstore/rlstore/api"
)

// WithRemembering returns a copy of a reply that says for how long its denials may be repeated. durationOf returns the
// remember_denials of a policy.
//
// Released clients reject any addition, except in four spare bytes of the header. So the reply gets the shortest duration
// among its first 16 sets. That only makes a process ask the cluster sooner.
func WithRemembering(reply []byte, durationOf func(policy string) time.Duration) []byte {
	r, err := DecodeReply(reply)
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

// CapRemembering shortens a policy's duration to the rest of the key's block, because a denial after that starts the next.
func (r *Result) CapRemembering(set *LimitSet, ms uint16) uint16 {
	last := len(set.Limits) - 1
	if last < 0 || set.Limits[last].Name != api.BlockLimit {
		return ms
	}
	return uint16(min(uint64(ms), r.Limits[last].ResetAfterUS/1000))
}

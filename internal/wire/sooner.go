package wire

import (
	"encoding/binary"
	"slices"
)

// WithWaitsAtMost returns a copy of a reply whose results have at most these waits: microseconds, by their offset in the
// entry. If the reply is malformed, it returns it unchanged.
func WithWaitsAtMost(reply []byte, waits map[uint32]uint64) []byte {
	r, err := DecodeReply(reply)
	if err != nil {
		return reply
	}
	sets := reply[replyHeaderSize+r.results.Len():]
	dst := slices.Clone(reply[:replyHeaderSize])
	var res Result
	for i := range r.N {
		if _, err := r.Next(&res); err != nil {
			return reply
		}
		if most, ok := waits[r.Commit.Offset+uint32(i)]; ok {
			for j := range res.Limits {
				res.Limits[j].RetryAfterUS = min(res.Limits[j].RetryAfterUS, most)
			}
		}
		dst = AppendResult(dst, &res)
	}
	binary.LittleEndian.PutUint32(dst[8:], uint32(len(dst)-replyHeaderSize))
	return append(dst, sets...)
}

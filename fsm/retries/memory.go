package retries

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// MaxMemory limits the memory for saved answers and holds in one of three shards. Before format 5, every shard has that much.
const MaxMemory = 256 << 20

// fullShards is how many shards can each have MaxMemory, whatever bucket-memory is. It is the default number.
const fullShards = 3

// ShareOfMemory returns a shard's limit. whole is [MaxMemory] except in tests, and bucketMemory is the shard's share of that
// setting, in bytes.
//
// The shards divide the memory of three by their slots. But a shard has at least three quarters of its bucket memory, up to the
// whole, which is the same for 1 GiB. So the limit rises with that setting and with more nodes. A slot that is set apart is busy,
// and keeps the whole.
func ShareOfMemory(format uint8, whole, slots, bucketMemory int) int {
	if slots <= 1 || !formats.SharedRetryMemory.In(format) {
		return whole
	}
	bySlots := int(int64(whole) * int64(slots) / (api.Slots / fullShards))
	if !formats.RoomOfThree.In(format) {
		bySlots = min(bySlots, whole)
	}
	return max(bySlots, min(whole, bucketMemory/4*3))
}

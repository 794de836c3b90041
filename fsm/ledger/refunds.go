package ledger

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/codec"
)

// A shard doesn't remember takes, but it remembers what their sealed receipts have refunded, until those expire. Beyond
// maxRefunds it forgets a key's oldest refund. It then can't tell about any earlier take that it has no refund of.

const (
	maxRefunds     = 1024
	refundLogBytes = 200 // without its key
	refundBytes    = 56  // without its costs
)

// TakeID tells a take from all others of its key.
type TakeID struct{ At, Serial int64 }

func (id TakeID) compare(other TakeID) int {
	return cmp.Or(cmp.Compare(id.At, other.At), cmp.Compare(id.Serial, other.Serial))
}

// Refunded is the sum of the refunds of one take.
type Refunded struct {
	TakeID
	Expires int64 // the time of day from which its receipt is rejected
	Cost    int64
	Costs   wire.Costs
}

// refundLog has a key's latest refunds.
type refundLog struct {
	objectHeader
	refunds []Refunded // in the order of their last change
	texts   int        // the length of all costs
	horizon TakeID     // the latest take whose refund it has forgotten early
	expires int64      // the latest of all refunds, even forgotten ones
}

// RefundsOfSlot returns the name of a log that the keys of a slot share if they have found no room.
func RefundsOfSlot(slot uint16) string {
	return string(binary.BigEndian.AppendUint16([]byte{sharedMark}, slot))
}

// SlotOfRefunds is the inverse of [RefundsOfSlot].
func SlotOfRefunds(name string) (slot uint16, ok bool) {
	if len(name) != 3 || !isSharedName(name) {
		return 0, false
	}
	return binary.BigEndian.Uint16([]byte(name[1:])) % api.Slots, true
}

// Refunded returns what has been refunded of a take. known is false if the take is too old to tell.
func (l *Ledger) Refunded(k Key, id TakeID) (_ Refunded, known bool) {
	log := l.refunds.get(k)
	if log == nil {
		return Refunded{TakeID: id}, true
	}
	if i := log.indexOf(id); i >= 0 {
		return log.refunds[i], true
	}
	return Refunded{TakeID: id}, id.compare(log.horizon) > 0
}

// SetRefunded replaces what has been refunded of a take.
func (l *Ledger) SetRefunded(k Key, r Refunded, now int64) {
	log := l.refunds.open(l, k, nil, now)
	if i := log.indexOf(r.TakeID); i >= 0 {
		log.drop(i)
	}
	log.add(r)
	l.refunds.close(l, log)
}

func (log *refundLog) indexOf(id TakeID) int {
	return slices.IndexFunc(log.refunds, func(r Refunded) bool { return r.TakeID == id })
}

func (log *refundLog) add(r Refunded) {
	if len(log.refunds) == maxRefunds {
		if oldest := log.refunds[0].TakeID; oldest.compare(log.horizon) > 0 {
			log.horizon = oldest
		}
		log.drop(0)
	}
	r.Costs = wire.Costs(strings.Clone(string(r.Costs)))
	log.refunds, log.texts = append(log.refunds, r), log.texts+len(r.Costs)
	log.expires = max(log.expires, r.Expires)
}

func (log *refundLog) drop(i int) {
	log.texts -= len(log.refunds[i].Costs)
	if i == 0 { // saves moving all others
		log.refunds = log.refunds[1:]
	} else {
		log.refunds = slices.Delete(log.refunds, i, i+1)
	}
}

func (log *refundLog) clone() *refundLog {
	c := *log
	c.refunds = slices.Clone(log.refunds)
	return &c
}

func (log *refundLog) isEmpty() bool { return len(log.refunds) == 0 }

func (log *refundLog) size() int {
	return refundLogBytes + len(log.key.Name) + refundBytes*len(log.refunds) + log.texts
}

// isBehind reports whether the oldest refund has expired. The last one stays for as long as the horizon is needed.
func (log *refundLog) isBehind(now int64) bool {
	n := len(log.refunds)
	return n > 1 && log.refunds[0].Expires <= now || n == 1 && log.expires <= now
}

func (log *refundLog) advance(now int64) {
	for log.isBehind(now) {
		log.drop(0)
	}
}

// In a snapshot, a log has an item for every 64 refunds. Each repeats the other fields:
//
//	uvarint length, policy; u8 1 if pooled; uvarint length, key
//	varint   time and serial of the horizon; when it expires
//	u8       number of refunds; each varint time, serial, expiry, cost; uvarint length, costs
const refundsPerItem = 64

func (log *refundLog) items(yield func([]byte) bool) {
	item := appendVarints(appendKey([]byte{itemRefunds}, log.key), log.horizon.At, log.horizon.Serial, log.expires)
	head := len(item)
	for part := range slices.Chunk(log.refunds, refundsPerItem) {
		item = append(item[:head], byte(len(part)))
		for _, r := range part {
			item = codec.AppendString(appendVarints(item, r.At, r.Serial, r.Expires, r.Cost), string(r.Costs))
		}
		if !yield(item) {
			return
		}
	}
}

// readRefunds reads an item after its type.
func (l *Ledger) readRefunds(r *codec.Reader) {
	k := readKey(r)
	if r.Err() != nil {
		return
	}
	log := l.refunds.open(l, k, nil, -1)
	defer l.refunds.close(l, log)
	log.horizon, log.expires = TakeID{r.Varint(), r.Varint()}, r.Varint()
	for range r.Number(1, refundsPerItem) {
		log.add(Refunded{TakeID{r.Varint(), r.Varint()}, r.Varint(), r.Varint(), wire.Costs(r.Text())})
	}
}

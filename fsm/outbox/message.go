package outbox

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire/codec"
)

// ID identifies a warning in all clusters.
type ID [IDSize]byte

// IDSize is the length of an [ID] in bytes.
const IDSize = 16

// String returns the webhook-id.
func (id ID) String() string { return "msg_" + hex.EncodeToString(id[:]) }

// Message is an encoded warning:
//
//	16 bytes  id
//	u16       slot
//	u64       time of day, nanoseconds
//	strings   policy, key, limit name, threshold, unit; each has a uvarint length
//	varints   used, limit
type Message string

const (
	slotOffset = IDSize
	timeOffset = slotOffset + 2
	dataOffset = timeOffset + 8
)

// NewMessage encodes a warning. Its id is a hash of all arguments, so origin must make them unique.
func NewMessage(w api.Warning, slot uint16, wall int64, origin ...uint64) Message {
	b := binary.LittleEndian.AppendUint16(make([]byte, IDSize, 256), slot)
	b = binary.LittleEndian.AppendUint64(b, uint64(wall))
	for _, s := range [...]string{w.Policy, w.Key, w.LimitName, w.Threshold, w.Unit} {
		b = codec.AppendString(b, s)
	}
	b = binary.AppendVarint(binary.AppendVarint(b, w.Used), w.Limit)
	size := len(b)
	for _, n := range origin {
		b = binary.LittleEndian.AppendUint64(b, n)
	}
	sum := sha256.Sum256(b[IDSize:])
	copy(b, sum[:IDSize])
	return Message(b[:size])
}

// ParseMessage checks and copies an encoded message.
func ParseMessage(b []byte) (Message, error) {
	m := Message(b)
	if _, err := m.decode(); err != nil || m.Slot() >= api.Slots {
		return "", codec.ErrMalformed
	}
	return m, nil
}

func (m Message) from(offset int) []byte { return codec.Bytes(string(m[offset:])) }

// ID returns the id, which never changes.
func (m Message) ID() ID { return ID(m.from(0)) }

// Slot returns the slot that the message follows in a split or a restore.
func (m Message) Slot() uint16 { return binary.LittleEndian.Uint16(m.from(slotOffset)) }

// Wall returns when the key reached the threshold, in nanoseconds since 1970.
func (m Message) Wall() int64 { return int64(binary.LittleEndian.Uint64(m.from(timeOffset))) }

// Warning returns the content.
func (m Message) Warning() api.Warning {
	w, _ := m.decode() // it comes from NewMessage or ParseMessage
	return w
}

func (m Message) decode() (w api.Warning, _ error) {
	r := codec.NewReader(m.from(0))
	r.Bytes(dataOffset)
	w.Policy, w.Key, w.LimitName, w.Threshold, w.Unit = r.Text(), r.Text(), r.Text(), r.Text(), r.Text()
	w.Used, w.Limit = r.Varint(), r.Varint()
	return w, r.End()
}

package codec

import (
	"encoding/binary"
	"math"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestOnlyTheExactBytesOfAMessageAreAccepted(t *testing.T) {
	message := []byte{7}
	message = AppendString(message, "key")
	message = binary.LittleEndian.AppendUint16(message, 513)
	message = binary.AppendUvarint(message, math.MaxUint64)
	message = binary.AppendVarint(message, math.MinInt64)
	read := func(b []byte) ([5]any, error) {
		r := NewReader(b)
		fields := [5]any{r.Byte(), r.Text(), r.Fixed(2), r.Uvarint(), r.Varint()}
		return fields, r.End()
	}

	fields, err := read(message)
	testutil.Must(t, err)
	want := [5]any{byte(7), "key", uint64(513), uint64(math.MaxUint64), int64(math.MinInt64)}
	testutil.Equal(t, "fields", fields, want)
	for n := range len(message) {
		_, err := read(message[:n])
		testutil.ErrorIs(t, "a truncated message", err, ErrMalformed)
	}
	_, err = read(append(message, 0))
	testutil.ErrorIs(t, "a message with an extra byte", err, ErrMalformed)
}

func TestAReaderReturnsZerosAfterANumberOutOfRange(t *testing.T) {
	r := NewReader([]byte{9, 1, 1})
	testutil.Equal(t, "the number", r.Number(1, 8), 0)
	testutil.Equal(t, "the next field", r.Byte(), 0)
	testutil.ErrorIs(t, "End", r.End(), ErrMalformed)
}

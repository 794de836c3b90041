package wire

import (
	"encoding/binary"
	"io"
)

// StreamProtocol is the value of the Upgrade header with which Go clients up to 0.9.0 ask for a stream. They send a
// frame with a binary batch, and the node answers with a frame that has the status and body of an HTTP response. Then
// the client may send the next one. Later clients use [CallProtocol].
const StreamProtocol = "rlstore-batches"

// FrameHeader is the header of a message on a stream. The fields are big-endian, and the body follows them.
type FrameHeader struct {
	Length     uint32 // of the body
	Status     uint16 // 0 in requests
	RetryAfter uint16 // in seconds; 0 if there is none
}

const frameBytes = 8

// Encode returns the encoded header, with room to append the body.
func (f FrameHeader) Encode() []byte {
	b := binary.BigEndian.AppendUint32(make([]byte, 0, frameBytes+f.Length), f.Length)
	b = binary.BigEndian.AppendUint16(b, f.Status)
	return binary.BigEndian.AppendUint16(b, f.RetryAfter)
}

// ReadFrameHeader reads a header. The caller must read the body next.
func ReadFrameHeader(r io.Reader) (FrameHeader, error) {
	var b [frameBytes]byte
	_, err := io.ReadFull(r, b[:])
	order := binary.BigEndian
	return FrameHeader{order.Uint32(b[:]), order.Uint16(b[4:]), order.Uint16(b[6:])}, err
}

package mesh

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"
)

// After the handshake, a connection for calls carries frames in both directions:
//
//	u32  length of the rest of the frame, big-endian
//	u64  id of the call, big-endian; the caller increments it for each call
//	u8   method, 0 to 125; a reply has the same one with bit 7 set
//	u8   status of a reply, 0 in a call
//	     payload
//
// Replies come in any order. Method 126 cancels the call with the same id, and has no reply. Method
// 127 is a ping, which is answered at once, with the same payload.
const (
	frameHeaderSize = 4 + sizeAfterLength
	sizeAfterLength = 8 + 1 + 1
	maxFrame        = 16 << 20 // bytes, header included
	maxPayload      = maxFrame - frameHeaderSize

	methodCancel = 126
	methodPing   = 127
	replyBit     = 0x80
)

// The status of a reply.
const (
	replyOK         = 0
	replyProblem    = 1 // the payload is a problem
	replyOverloaded = 2 // the handler was not run; no payload
)

type frame struct {
	id      uint64
	method  byte // with replyBit for a reply
	status  byte
	payload []byte
}

// append adds the frame's encoding to b.
func (f frame) append(b []byte) []byte {
	b = binary.BigEndian.AppendUint32(b, uint32(sizeAfterLength+len(f.payload)))
	b = binary.BigEndian.AppendUint64(b, f.id)
	b = append(b, f.method, f.status)
	return append(b, f.payload...)
}

// readFrame reads one frame. The caller may keep its payload. It allocates memory as bytes
// arrive, so a peer that only claims a large frame costs nothing.
func readFrame(r *bufio.Reader) (frame, error) {
	var h [frameHeaderSize]byte
	if _, err := io.ReadFull(r, h[:]); err != nil {
		return frame{}, err
	}
	n := int64(binary.BigEndian.Uint32(h[:])) - sizeAfterLength
	if n < 0 || n > maxPayload {
		return frame{}, fmt.Errorf("a frame is %d bytes; it must be %d to %d",
			n+frameHeaderSize, frameHeaderSize, maxFrame)
	}
	b := make([]byte, 0, min(n, 64<<10))
	for int64(len(b)) < n {
		b = slices.Grow(b, len(b))
		piece := b[len(b):min(int64(cap(b)), n)]
		if _, err := io.ReadFull(r, piece); err != nil {
			return frame{}, noEOF(err)
		}
		b = b[:len(b)+len(piece)]
	}
	return frame{id: binary.BigEndian.Uint64(h[4:]), method: h[12], status: h[13], payload: b}, nil
}

// noEOF turns io.EOF into io.ErrUnexpectedEOF, for errors in the middle of a message.
func noEOF(err error) error {
	if err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return err
}

const (
	// writeTimeout is how long a write of up to 1 MiB may take.
	writeTimeout = 5 * time.Second
	// frameTimeout is how long a frame may take from its first to its last byte.
	frameTimeout = 30 * time.Second
	// maxQueuedBytes is how many bytes of frames may wait to be written to one connection.
	maxQueuedBytes = 64 << 20
)

// frameWriter writes frames in the background. All queued frames go out together.
type frameWriter struct {
	conn net.Conn
	wake chan struct{} // capacity 1: queue is not empty

	mu    sync.Mutex
	queue []byte
}

func newFrameWriter(c net.Conn) *frameWriter {
	return &frameWriter{conn: c, wake: make(chan struct{}, 1)}
}

// send queues a frame. It returns false if the queue is full.
func (w *frameWriter) send(f frame) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.queue) > 0 && len(w.queue)+len(f.payload) > maxQueuedBytes {
		return false
	}
	w.queue = f.append(w.queue)
	select {
	case w.wake <- struct{}{}:
	default:
	}
	return true
}

// run writes until done is closed. If a write fails, it closes the connection.
func (w *frameWriter) run(done <-chan struct{}) {
	for {
		select {
		case <-done:
			return
		case <-w.wake:
		}
		w.mu.Lock()
		b := w.queue
		w.queue = nil
		w.mu.Unlock()
		for piece := range slices.Chunk(b, 1<<20) {
			w.conn.SetWriteDeadline(time.Now().Add(writeTimeout))
			if _, err := w.conn.Write(piece); err != nil {
				w.conn.Close()
				return
			}
		}
	}
}

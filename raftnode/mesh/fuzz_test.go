package mesh

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"hash/crc32"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// Anybody who reaches the port can send these bytes.

func FuzzFrame(f *testing.F) {
	f.Add(frame{id: 1, method: 3, payload: []byte("hello")}.append(nil))
	f.Add(frame{id: 1<<64 - 1, method: 3 | replyBit, status: replyProblem}.append(nil))
	f.Add(binary.BigEndian.AppendUint32(nil, maxFrame))
	r := bufio.NewReaderSize(nil, 64<<10)
	f.Fuzz(func(t *testing.T, b []byte) {
		r.Reset(bytes.NewReader(b))
		for {
			got, err := readFrame(r)
			if err != nil {
				return
			}
			enc := got.append(nil)
			if len(enc) > len(b) || !bytes.Equal(enc, b[:len(enc)]) {
				t.Fatalf("%+v was read from %x", got, b)
			}
			b = b[len(enc):]
		}
	})
}

// FuzzHello reads each input as it is, and as the JSON of an otherwise valid hello.
func FuzzHello(f *testing.F) {
	f.Add([]byte("GET / HTTP/1.1\r\n\r\n"))
	f.Add([]byte(`{"from":{"cluster":"c1","node":"n1"},"to":"n2","group":7}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		readHello(bytes.NewReader(b))
		if len(b) > maxHello {
			return
		}
		whole := binary.BigEndian.AppendUint16([]byte{protocolRaft, protocolVersion}, uint16(len(b)))
		whole = append(whole, b...)
		h, err := readHello(bytes.NewReader(binary.BigEndian.AppendUint32(whole, crc32.Checksum(whole, castagnoli))))
		if err != nil {
			return
		}
		if again, err := readHello(bytes.NewReader(h.encode())); err != nil || again != h {
			t.Fatalf("%q is read as %+v; encoded and read again: %+v, %v", b, h, again, err)
		}
	})
}

// FuzzProblem reads the errors of calls. Without an outcome, a problem wouldn't say whether the call had an effect.
func FuzzProblem(f *testing.F) {
	b, err := json.Marshal(problemFrame{api.NewProblem(api.Overloaded, "full"), 1e9})
	testutil.Must(f, err)
	f.Add(b)
	for _, seed := range []string{`null`, `{}`, `{"code":"no-leader"}`, `{"code":"no-leader","outcome":"maybe"}`, `[`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		_, err := frame{status: replyProblem, payload: body}.result()
		var p *api.Problem
		hasOutcome := errors.As(err, &p) && (p.Outcome == api.NotApplied || p.Outcome == api.Unknown)
		if !hasOutcome && err != errUnreadable {
			t.Fatalf("%q is %v", body, err)
		}
	})
}

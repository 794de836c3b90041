package transport

import (
	"bufio"
	"bytes"
	"io"
	"net/http"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/util/background"
	"github.com/rlstore/rlstore/internal/wire"
)

// FuzzAnswers checks that whatever a node sends on a stream, a call gets only an answer with its own id, and no error
// without an outcome.
func FuzzAnswers(f *testing.F) {
	frame := func(id uint64, status uint16, body string) []byte {
		return append(wire.AnswerHeader{ID: id, Length: uint32(len(body)), Status: status}.Append(nil), body...)
	}
	f.Add(frame(1, http.StatusOK, "reply"))
	f.Add(frame(1, http.StatusOK, "reply")[:18])
	f.Add(frame(1, http.StatusServiceUnavailable, `{"code":"no-leader"}`))
	f.Add(frame(1, http.StatusUnauthorized, `{"code":"unauthorized"}`))
	f.Add(frame(1, http.StatusBadGateway, "<html>"))
	f.Add(append(frame(wire.NoticeID, wire.NoticeCannotServe, ""), frame(2, http.StatusOK, "late")...))
	f.Add(wire.AnswerHeader{ID: 1, Length: 1 << 31}.Append(nil))
	f.Fuzz(func(t *testing.T, sent []byte) {
		tasks := background.NewGroup()
		defer tasks.Close()
		transport, err := New(Config{}, tasks)
		testutil.Must(t, err)
		node, err := transport.NewNode("n0")
		testutil.Must(t, err)
		s := node.connections().endUpgrade(io.Discard)
		id, answered := s.expect()
		if s.readAnswers(bufio.NewReader(bytes.NewReader(sent))) == nil {
			t.Fatal("the stream has ended without an error")
		}
		if len(answered) == 0 {
			return
		}
		switch a := <-answered; {
		case a.err == nil:
			header := wire.AnswerHeader{ID: id, Length: uint32(len(a.body)), Status: http.StatusOK}.Append(nil)
			if !bytes.Contains(sent, header[:wire.CallHeaderBytes-2]) {
				t.Fatalf("got the body %q, which no frame has for this call", a.body)
			}
		case a.err != errTryAgain:
			if p := a.err.(*api.Problem); p.Outcome != api.NotApplied && p.Outcome != api.Unknown {
				t.Fatalf("got the problem %+v, want an outcome", p)
			}
		}
	})
}

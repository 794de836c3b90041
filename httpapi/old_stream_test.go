package httpapi

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/limiter"
	"github.com/rlstore/rlstore/limiter/fairshare"
)

// testStream is the client's end of a stream.
type testStream struct {
	t    *testing.T
	conn net.Conn
	in   *bufio.Reader
}

func (node *testNode) openStream(t *testing.T, header string) testStream {
	t.Helper()
	return node.upgrade(t, wire.StreamProtocol, header)
}

// upgrade opens a stream. header is an extra header line for the request.
func (node *testNode) upgrade(t *testing.T, protocol, header string) testStream {
	t.Helper()
	conn := dial(t, node.addr)
	fmt.Fprintf(conn, "POST /v1/take/batch HTTP/1.1\r\nHost: localhost\r\n%s\r\nUpgrade: %s\r\n%s\r\n\r\n",
		binaryType, protocol, header)
	s := testStream{t, conn, bufio.NewReader(conn)}
	resp, err := http.ReadResponse(s.in, nil)
	testutil.Must(t, err)
	testutil.Equal(t, "the status of the upgrade", resp.StatusCode, http.StatusSwitchingProtocols)
	testutil.Equal(t, "the length of its request id", len(resp.Header.Get(api.HeaderRequestID)), 32)
	return s
}

func (s testStream) send(batch []byte) {
	s.t.Helper()
	_, err := s.conn.Write(append(wire.FrameHeader{Length: uint32(len(batch))}.Encode(), batch...))
	testutil.Must(s.t, err)
}

// want reads a response with the given problem, or with a reply if code is empty.
func (s testStream) want(code api.Code) wire.FrameHeader {
	s.t.Helper()
	frame, err := wire.ReadFrameHeader(s.in)
	testutil.Must(s.t, err)
	body := make([]byte, frame.Length)
	_, err = io.ReadFull(s.in, body)
	testutil.Must(s.t, err)
	var p api.Problem
	if frame.Status == http.StatusOK {
		_, err = wire.DecodeReply(body)
	} else {
		err = json.Unmarshal(body, &p)
	}
	if err != nil || p.Code != code {
		s.t.Fatalf("got status %d, body %q and error %v; want the code %q", frame.Status, body, err, code)
	}
	return frame
}

func (s testStream) wantClosed() {
	s.t.Helper()
	if rest, err := io.ReadAll(s.in); len(rest) > 0 || err != nil {
		s.t.Errorf("got %q and error %v, want the end of the stream", rest, err)
	}
}

var takeBatch = []byte(binaryBatch(wire.Op{Kind: wire.Take, Key: "k", Cost: 1}))

func TestAStreamChecksTheTokenOfEveryBatch(t *testing.T) {
	node := newAuthNode(t)
	anonymous, known := node.openStream(t, "Accept: */*"), node.openStream(t, node.createToken("gateway", api.RoleTake))
	anonymous.send(takeBatch)
	anonymous.want(api.Unauthorized)
	known.send(takeBatch)
	known.want("")
	wantResponse(t, node.do("DELETE", "/v1/tokens/gateway", "", rootAuth), http.StatusNoContent)
	known.send(takeBatch)
	known.want(api.Unauthorized)
}

func TestAStreamOutlivesErrors(t *testing.T) {
	node := newTestNode(t)
	s := node.openStream(t, "Accept: */*")
	s.send([]byte("not a batch"))
	s.want(api.InvalidRequest)
	s.send(make([]byte, api.MaxBody+1))
	s.want(api.PayloadTooLarge)
	node.set(func() { node.fail = api.NewProblem(api.Overloaded, "busy") })
	s.send(takeBatch)
	testutil.Equal(t, "the seconds until a retry", s.want(api.Overloaded).RetryAfter, 1)
	node.set(func() { node.fail = nil })
	s.send(takeBatch)
	testutil.Equal(t, "the seconds until a retry", s.want("").RetryAfter, 0)
}

// The client would treat an error about the body as final, although it only needs to send the batch again.
func TestABatchThatIsCutOffIsNeitherAppliedNorAnswered(t *testing.T) {
	node := newTestNode(t)
	s := node.openStream(t, "Accept: */*")
	_, err := s.conn.Write(append(wire.FrameHeader{Length: uint32(len(takeBatch) + 1)}.Encode(), takeBatch...))
	testutil.Must(t, err)
	testutil.Must(t, s.conn.(*net.TCPConn).CloseWrite())
	s.wantClosed()
	testutil.Equal(t, "the tokens left", node.remaining("api", "k"), 200)
}

func TestAnUnreadReplyCountsAgainstTheMemoryQuota(t *testing.T) {
	padding := make([]byte, 64<<20) // more than fits in the network buffers
	huge := wire.FinishReply(append(wire.BeginReply(nil, 1, api.Commit{}), padding...), 0, nil)
	node := newTestNode(t)
	node.onSubmit(replyWith(huge))
	s := node.openStream(t, "Accept: */*")
	s.send(takeBatch)
	_, err := wire.ReadFrameHeader(s.in)
	testutil.Must(t, err)
	testutil.Equal(t, "the bytes in flight", node.memory.Used(), fairshare.TakeBytes)
}

// gate makes the node announce each batch on the returned channel, and then wait for a signal on it.
func (node *testNode) gate() chan struct{} {
	gate := make(chan struct{})
	node.onSubmit(func(shard uint32, p *limiter.Proposal) {
		gate <- struct{}{}
		<-gate
		node.Node.Submit(shard, p)
	})
	return gate
}

func TestShutdownWaitsForTheBatchesOfStreams(t *testing.T) {
	node := newTestNode(t)
	gate := node.gate()
	idle, busy := node.openStream(t, "Accept: */*"), node.openStream(t, "Accept: */*")
	busy.send(takeBatch)
	<-gate
	closed := make(chan error, 1)
	go func() { closed <- node.server.Shutdown(t.Context()) }()
	idle.wantClosed()
	if len(closed) > 0 {
		t.Error("Shutdown returned before the batch was answered")
	}
	gate <- struct{}{}
	busy.want("")
	busy.wantClosed()
	testutil.Must(t, <-closed)
}

func TestCloseEndsABusyStream(t *testing.T) {
	node := newTestNode(t)
	gate := node.gate()
	busy := node.openStream(t, "Accept: */*")
	busy.send(takeBatch)
	<-gate
	node.server.Close()
	busy.wantClosed()
	gate <- struct{}{}
}

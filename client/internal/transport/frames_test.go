package transport_test

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client/internal/transport"
	"github.com/rlstore/rlstore/internal/pipeline/batcher"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

const agreement = "HTTP/1.1 101 OK\r\nConnection: Upgrade\r\nUpgrade: " + wire.CallProtocol + "\r\n\r\n"

// offeringNode returns a node that has offered a stream. It leaves each upgrade to a function.
func offeringNode(t *testing.T, upgrade func(net.Conn, *bufio.Reader)) *transport.Node {
	serve := func(conn net.Conn) {
		defer conn.Close()
		for in := bufio.NewReader(conn); ; {
			r, err := http.ReadRequest(in)
			if err != nil {
				return
			}
			if r.Header.Get("Upgrade") != "" {
				upgrade(conn, in)
				<-t.Context().Done()
				return
			}
			io.WriteString(conn, "HTTP/1.1 200 OK\r\nUpgrade: "+wire.CallProtocol+"\r\nContent-Length: 2\r\n\r\n{}")
		}
	}
	n := newNode(t, "n0", transport.Config{Dial: func(context.Context, string, string) (net.Conn, error) {
		near, far := net.Pipe()
		go serve(far)
		return near, nil
	}})
	_, err := n.Version(t.Context())
	testutil.Must(t, err)
	return n
}

func TestAStreamCarriesTracesAndRetryAfter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := offeringNode(t, func(conn net.Conn, in *bufio.Reader) {
			io.WriteString(conn, agreement)
			call, _ := wire.ReadCallHeader(in)
			traces, _ := in.Peek(int(call.TraceBytes))
			body := `{"code":"no-leader","detail":"` + string(traces) + `"}`
			answer := wire.AnswerHeader{ID: call.ID, Status: 503, RetryAfter: 3, Length: uint32(len(body))}
			conn.Write(append(answer.Append(nil), body...))
		})
		_, err := n.Send(t.Context(), batcher.Request{Body: takeBatch(), Traces: []string{"a", "b"}}, transport.NoForward)
		testutil.Equal(t, "the traces", api.AsProblem(err).Detail, "a,b")
		testutil.Equal(t, "the wait", api.AsProblem(err).RetryAfter, 3*time.Second)
	})
}

func TestACallerCanLeaveALargeFrameThatAFrozenNodeDoesNotRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := offeringNode(t, func(conn net.Conn, _ *bufio.Reader) { io.WriteString(conn, agreement) })
		start := time.Now()
		_, err := n.Send(t.Context(), batcher.Request{Body: make([]byte, 1<<20)}, transport.NoForward)
		testutil.ErrorIs(t, "the batch", err, context.DeadlineExceeded)
		testutil.Equal(t, "its wait", time.Since(start), transport.AttemptTimeout)
	})
}

func TestNoCallWaitsLongForAnUnansweredUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var upgrades atomic.Int64
		n := offeringNode(t, func(net.Conn, *bufio.Reader) { upgrades.Add(1) })
		for i := range 100 {
			start := time.Now()
			_, err := n.Version(t.Context())
			testutil.Must(t, err)
			testutil.Between(t, "a call's wait", time.Since(start), 0, 200*time.Millisecond)
			if i%10 == 0 {
				n.Reconnect()
			}
			time.Sleep(time.Second)
		}
		testutil.Equal(t, "upgrades in 100 seconds", upgrades.Load(), 2)
	})
}

func TestAStreamThatOpensLateIsUsed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := offeringNode(t, func(conn net.Conn, _ *bufio.Reader) {
			time.Sleep(3 * time.Second)
			io.WriteString(conn, agreement)
		})
		for _, want := range []bool{false, true} {
			time.Sleep(2 * time.Second)
			testutil.Equal(t, "calls use a stream", n.HasStream(), want)
		}
	})
}

func TestEachAttemptOnAStreamEndsAtItsOwnTimeout(t *testing.T) {
	for _, guess := range []time.Duration{0, 5 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			n := offeringNode(t, func(conn net.Conn, in *bufio.Reader) {
				io.WriteString(conn, agreement)
				for { // it answers only pings
					call, err := wire.ReadCallHeader(in)
					if in.Discard(int(call.Length)); err != nil {
						return
					} else if call.Kind == wire.CallPing {
						conn.Write(wire.AnswerHeader{ID: call.ID, Status: 200}.Append(nil))
					}
				}
			})
			var attempts sync.WaitGroup
			for i := range 9 {
				attempts.Go(func() {
					start, batch := time.Now(), batcher.Request{Body: takeBatch()}
					_, err := n.SendUnlessSilent(t.Context(), batch, transport.NoForward, guess, func() bool { return true })
					testutil.ErrorIs(t, "the batch", err, context.DeadlineExceeded)
					testutil.Equal(t, "its wait", time.Since(start), transport.AttemptTimeout)
				})
				time.Sleep(time.Duration(i*i) * 37 * time.Millisecond)
			}
			attempts.Wait()
		})
	}
}

package regions

import (
	"bytes"
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/util/backoff"
)

const roundTrip = 80 * time.Millisecond

// link is the network between a region and home: a TCP proxy that delays every byte.
type link struct {
	// While cut is set, nothing arrives, not even the end of a connection. Afterwards it arrives late, as it does
	// when TCP retransmits.
	cut atomic.Bool
}

// forward returns an address that leads to target until the test ends.
func (l *link) forward(t *testing.T, target string) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testutil.Must(t, err)
	t.Cleanup(func() { listener.Close() })
	go func() {
		for {
			near, err := listener.Accept()
			if err != nil {
				return
			}
			go l.connect(t.Context(), near, target)
		}
	}()
	return listener.Addr().String()
}

func (l *link) connect(ctx context.Context, near net.Conn, target string) {
	defer near.Close()
	l.awaitArrival(ctx, time.Now().Add(roundTrip)) // TCP's handshake
	far, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	go l.copy(ctx, far, near)
	l.copy(ctx, near, far)
}

// copy delivers what src sends half a round trip later, and then closes dst.
func (l *link) copy(ctx context.Context, dst, src net.Conn) {
	type packet struct {
		data []byte
		due  time.Time
	}
	inFlight := make(chan packet, 1024) // enough that the delay doesn't limit the throughput
	go func() {
		defer close(inFlight)
		buf := make([]byte, 32<<10)
		for {
			n, err := src.Read(buf)
			inFlight <- packet{bytes.Clone(buf[:n]), time.Now().Add(roundTrip / 2)}
			if err != nil {
				return
			}
		}
	}()
	defer dst.Close()
	for p := range inFlight {
		l.awaitArrival(ctx, p.due)
		_, _ = dst.Write(p.data) // if dst has gone, the other direction closes src
	}
}

func (l *link) awaitArrival(ctx context.Context, due time.Time) {
	time.Sleep(time.Until(due))
	for l.cut.Load() && backoff.Sleep(ctx, 10*time.Millisecond) == nil {
	}
}

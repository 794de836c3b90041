package process

import (
	"bytes"
	"context"
	"net"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/internal/util/backoff"
)

// Link is a network that delays every byte.
type Link struct {
	RoundTrip time.Duration
	// While Cut is set, nothing arrives, not even the end of a connection. Afterwards it arrives late, as it does
	// when TCP retransmits.
	Cut atomic.Bool
	// NewTimer, if set, replaces Go's timers in one direction of a connection. They can be a millisecond late.
	NewTimer func() (sleep func(time.Duration), stop func())
}

// Forward returns an address that leads to target until ctx ends.
func (l *Link) Forward(ctx context.Context, target string) (addr string, err error) {
	listener, err := net.Listen("tcp", FreeAddr())
	if err != nil {
		return "", err
	}
	context.AfterFunc(ctx, func() { listener.Close() })
	go func() {
		for {
			near, err := listener.Accept()
			if err != nil {
				return
			}
			go l.connect(ctx, near, target)
		}
	}()
	return listener.Addr().String(), nil
}

func (l *Link) connect(ctx context.Context, near net.Conn, target string) {
	time.Sleep(l.RoundTrip) // TCP's handshake
	l.waitWhileCut(ctx)
	far, err := net.Dial("tcp", target)
	if err != nil {
		near.Close()
		return
	}
	l.Join(ctx, near, far)
}

// Join passes on what each connection sends to the other, in the background. Both are closed when one ends.
func (l *Link) Join(ctx context.Context, near, far net.Conn) {
	go l.copy(ctx, far, near)
	go l.copy(ctx, near, far)
}

// copy delivers what src sends half a round trip later, and then closes dst.
func (l *Link) copy(ctx context.Context, dst, src net.Conn) {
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
			inFlight <- packet{bytes.Clone(buf[:n]), time.Now().Add(l.RoundTrip / 2)}
			if err != nil {
				return
			}
		}
	}()
	defer dst.Close()
	sleep, stop := time.Sleep, func() {}
	if l.NewTimer != nil {
		sleep, stop = l.NewTimer()
	}
	defer stop()
	for p := range inFlight {
		sleep(time.Until(p.due))
		l.waitWhileCut(ctx)
		_, _ = dst.Write(p.data) // if dst has gone, the other direction closes src
	}
}

func (l *Link) waitWhileCut(ctx context.Context) {
	for l.Cut.Load() && backoff.Sleep(ctx, 10*time.Millisecond) == nil {
	}
}

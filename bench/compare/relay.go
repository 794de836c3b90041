package main

import (
	"context"
	"io"
	"net"
	"time"

	"github.com/rlstore/rlstore/cluster-test/process"
)

// relay returns an address that leads to target, as if it were a round trip away. It listens until ctx ends.
func relay(ctx context.Context, target string, roundTrip time.Duration) (addr string, _ error) {
	if roundTrip == noRelay {
		return target, nil
	}
	link := &process.Link{RoundTrip: roundTrip, NewTimer: newExactTimer}
	return link.Forward(ctx, target)
}

// serveConns listens at a free address until ctx ends, and starts a goroutine for each connection.
func serveConns(ctx context.Context, serve func(net.Conn)) (addr string, _ error) {
	listener, err := net.Listen("tcp", process.FreeAddr())
	if err != nil {
		return "", err
	}
	context.AfterFunc(ctx, func() { listener.Close() })
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go serve(conn)
		}
	}()
	return listener.Addr().String(), nil
}

// dialEcho returns a connection that gets back what it sends, through a relay.
func dialEcho(ctx context.Context, roundTrip time.Duration) (net.Conn, error) {
	echo, err := serveConns(ctx, func(conn net.Conn) {
		defer conn.Close()
		_, _ = io.Copy(conn, conn)
	})
	if err != nil {
		return nil, err
	}
	addr, err := relay(ctx, echo, roundTrip)
	if err != nil {
		return nil, err
	}
	return net.Dial("tcp", addr)
}

// ping returns the real round trip of a connection from dialEcho.
func ping(echo net.Conn) (time.Duration, error) {
	var b [1]byte
	began := time.Now()
	if _, err := echo.Write(b[:]); err != nil {
		return 0, err
	}
	_, err := echo.Read(b[:])
	return time.Since(began), err
}

// relayOverhead returns the least that a relay adds to the round trip that it is given, by copying and waking up.
func relayOverhead(ctx context.Context) (time.Duration, error) {
	const roundTrip, pings = 2 * time.Millisecond, 100
	ctx, closeRelay := context.WithCancel(ctx)
	defer closeRelay()
	echo, err := dialEcho(ctx, roundTrip)
	if err != nil {
		return 0, err
	}
	defer echo.Close()
	overhead := 300 * time.Microsecond // more would only show that the machine is busy right now
	for range pings {
		measured, err := ping(echo)
		if err != nil {
			return 0, err
		}
		overhead = min(overhead, measured-roundTrip)
	}
	return overhead, nil
}

// noRelay is the round trip for which [relay] returns its target.
const noRelay = -time.Hour

//go:build check

package main

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestARelayDelaysPacketsSideBySide(t *testing.T) {
	const roundTrip, packets = 100 * time.Millisecond, 40
	server, err := net.Listen("tcp", "127.0.0.1:0")
	testutil.Must(t, err)
	defer server.Close()
	go func() {
		if conn, err := server.Accept(); err == nil {
			defer conn.Close()
			_, _ = io.Copy(conn, conn)
		}
	}()
	addr, err := (&run{roundTrip: roundTrip}).relay(t.Context(), server.Addr().String())
	testutil.Must(t, err)
	echo, err := net.Dial("tcp", addr)
	testutil.Must(t, err)
	defer echo.Close()

	var lastSent time.Time
	for _, count := range []int{1, packets} { // the first waits for the handshake
		for range count {
			time.Sleep(time.Millisecond) // so that the relay reads them one by one
			lastSent = time.Now()
			_, err := echo.Write([]byte{0})
			testutil.Must(t, err)
		}
		_, err = io.ReadFull(echo, make([]byte, count))
		testutil.Must(t, err)
	}
	testutil.Between(t, "the last packet's round trip", time.Since(lastSent), roundTrip, packets*roundTrip/3)
}

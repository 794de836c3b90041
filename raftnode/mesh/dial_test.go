package mesh

import (
	"context"
	"net"
	"sync/atomic"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// A process that is ending may still accept a connection, and needs a second probe.
func TestAnOpenPortIsDialedOnlyOnce(t *testing.T) {
	for ends, dials := range map[bool]int32{false: 1, true: 2} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		testutil.Must(t, err)
		t.Cleanup(func() { l.Close() })
		var dialed atomic.Int32
		dial := func(ctx context.Context, addr string) (net.Conn, error) {
			dialed.Add(1)
			return new(net.Dialer).DialContext(ctx, "tcp", addr)
		}
		if ends {
			go func() {
				if conn, err := l.Accept(); err == nil {
					l.Close()
					conn.Close()
				}
			}()
		}
		if PortRefuses(t.Context(), dial, l.Addr().String()) != ends {
			t.Errorf("process is ending: %v, port refuses: %v", ends, !ends)
		}
		if got := dialed.Load(); got != dials {
			t.Errorf("process is ending: %v, dialed %d times, want %d", ends, got, dials)
		}
	}
}

func TestTheLogNamesASilentNameServer(t *testing.T) {
	p := newTestPort(t, 1, func(p *Port) {
		p.cfg.Dial = func(context.Context, string) (net.Conn, error) {
			return nil, &net.DNSError{Name: "n2.test", Err: "no name server has answered", IsTimeout: true}
		}
	})
	if _, err := p.dial(t.Context(), "n2.test:9101", hello{}); err == nil {
		t.Fatal("it has connected")
	}
	testutil.Contains(t, "the log", p.logged(), "name servers", "n2.test")
}

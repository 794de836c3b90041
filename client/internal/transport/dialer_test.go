package transport

import (
	"context"
	"net"
	"syscall"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestANewConnectionGoesToTheNamesNextAddress(t *testing.T) {
	d := newDialer()
	d.lookup = func(context.Context, string) ([]string, error) {
		return []string{"127.0.0.3", "127.0.0.1", "127.0.0.2"}, nil
	}
	var tried []string
	d.Control = func(_, address string, _ syscall.RawConn) error {
		tried = append(tried, address)
		return net.ErrClosed // before anything is sent
	}
	for _, want := range []string{"127.0.0.1:1", "127.0.0.2:1", "127.0.0.3:1", "127.0.0.1:1"} {
		tried = nil
		d.dial(t.Context(), "tcp", "127.0.0.1:1")
		testutil.Equal(t, "the first address", tried[0], want)
		d.moveOn()
		d.moveOn() // another request has failed on the same address
	}
	testutil.Equal(t, "addresses tried while all refuse", len(tried), 3)
}

package proxy

import (
	"net/http"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestTheAddressIsNeverGuessed(t *testing.T) {
	const socket = "@"
	for _, c := range []struct {
		trust, peer, header string
		want                any
	}{
		{"", "127.0.0.1:1", "", "127.0.0.1"},
		{"", "198.51.100.1:1", "192.0.2.1", "198.51.100.1"},
		{"", "127.0.0.1:1", "192.0.2.1", errNoTrust},
		{"", "10.0.0.1:1", "192.0.2.1", errNoTrust},
		{"", "100.64.0.1:1", "192.0.2.1", errNoTrust},
		{"", "169.254.1.1:1", "192.0.2.1", errNoTrust},
		{"", "[::6]:1", "192.0.2.1", errNoTrust},
		{"", "[fd00::1]:1", "192.0.2.1", errNoTrust},
		{"", socket, "192.0.2.9, 192.0.2.1", "192.0.2.1"},
		{"", socket, "", errNoHeader},
		{"none", "10.0.0.1:1", "192.0.2.1", "10.0.0.1"},
		{"10.0.0.0/8", "10.0.0.1:1", "192.0.2.9, 192.0.2.1, 10.0.0.2", "192.0.2.1"},
		{"10.0.0.0/8", "[::ffff:10.0.0.1]:1", "[2001:db8::1]:443", "2001:db8::1"},
		{"10.0.0.0/8", "10.0.0.1:1", "10.0.0.2", "10.0.0.2"},
		{"10.0.0.0/8", "10.0.0.1:1", "", errNoHeader},
		{"10.0.0.0/8", "10.0.0.1:1", "192.0.2.1, unknown", errNoHeader},
		{"10.0.0.0/8", "192.168.0.1:1", "192.0.2.1", errNoTrust},
		{"10.0.0.0/8", "192.168.0.1:1", "", "192.168.0.1"},
		{"10.0.0.0/8", socket, "192.0.2.1, 10.0.0.2", "192.0.2.1"},
		{"::1 127.0.0.1", "127.0.0.1:1", "192.0.2.1", "192.0.2.1"},
	} {
		trust, err := parseTrust(strings.Fields(c.trust))
		testutil.Must(t, err)
		r := &http.Request{RemoteAddr: c.peer, Header: http.Header{}}
		if c.header != "" {
			r.Header.Set("X-Forwarded-For", c.header)
		}
		v, err := trust.visitorOf(r)
		var got any = err
		if err == nil {
			got = v.address.String()
		}
		if got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

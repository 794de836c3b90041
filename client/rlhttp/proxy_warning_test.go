package rlhttp_test

import (
	"log"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/client/rlhttp"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestKeyingByAProxyLogsOneWarning(t *testing.T) {
	defer log.SetOutput(log.Writer())
	c := rltest.New(t, application).Client()
	noErrors := rlhttp.OnError(func(_ *http.Request, err error) { t.Error(err) })
	byPeer := rlhttp.ByIP()
	for name, tc := range map[string]struct {
		peer, forwardedFor string
		key                rlhttp.KeyFunc
		warnings           int
	}{
		"private":         {"10.0.0.1:80", "192.0.2.7", byPeer, 1},
		"loopback":        {"127.0.0.6:80", "192.0.2.7", byPeer, 1},
		"IPv6 loopback":   {"[::1]:80", "192.0.2.7", byPeer, 1},
		"Istio over IPv6": {"[::6]:80", "192.0.2.7", byPeer, 1},
		"private IPv6":    {"[fd00::1:2:3:4:5]:80", "192.0.2.7", byPeer, 1},
		"a similar hop":   {"10.0.0.1:80", "10.0.0.12", byPeer, 1},
		"anonymous":       {"10.0.0.1:80", "192.0.2.7", rlhttp.ByHeader("Missing"), 1},
		"public":          {"198.51.100.1:80", "192.0.2.7", byPeer, 0},
		"no header":       {"10.0.0.1:80", "", byPeer, 0},
		"after RealIP":    {"10.0.0.7", "192.0.2.7, 10.0.0.7", byPeer, 0},
		"a trusted proxy": {"10.0.0.1:80", "192.0.2.7", rlhttp.ByIP(netip.MustParsePrefix("10.0.0.0/8")), 0},
		"another key":     {"10.0.0.1:80", "192.0.2.7", func(*http.Request) string { return "10" }, 0},
	} {
		var logged strings.Builder
		log.SetOutput(&logged)
		h := rlhttp.New(c, "address", rlhttp.WithKey(tc.key), rlhttp.WithAnonymous(byPeer), noErrors)(hello)
		r := httptest.NewRequest("GET", "/", nil)
		r.RemoteAddr = tc.peer
		if tc.forwardedFor != "" {
			r.Header.Set("X-Forwarded-For", tc.forwardedFor)
		}
		for range 3 {
			h.ServeHTTP(httptest.NewRecorder(), r)
		}
		testutil.Equal(t, name, strings.Count(logged.String(), "rlhttp.ByIP"), tc.warnings)
	}
}

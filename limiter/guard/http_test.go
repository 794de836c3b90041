package guard

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/security/access"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// The attacker's host name now resolves to this machine, so the browser considers the request same-origin.
func TestDNSRebindingNeedsAValidToken(t *testing.T) {
	node := newTestNode(t)
	check := func(host, secret string, loopback bool) api.Code {
		r := httptest.NewRequest("POST", "http://"+host, nil)
		if loopback {
			local := &net.TCPAddr{IP: net.IPv6loopback}
			r = r.WithContext(context.WithValue(t.Context(), http.LocalAddrContextKey, local))
		} else { // as in a container
			r.Header.Set("Origin", "http://"+host)
		}
		if secret != "" {
			r.Header.Set("Authorization", "Bearer "+secret)
		}
		_, err := New(node, nil).Admit(r, api.RoleAdmin, access.ClusterWide)
		return codeOf(err)
	}
	for _, loopback := range []bool{true, false} {
		for _, host := range []string{"evil.example:8101", "localhost.evil.example", "127.0.0.1.evil.example"} {
			testutil.Equal(t, host, check(host, "", loopback), api.Forbidden)
		}
		for _, host := range []string{"localhost:8101", "LOCALHOST", "127.0.0.1:8101", "[::1]:8101", "[::1]"} {
			testutil.Equal(t, host, check(host, "", loopback), "")
		}
		testutil.Equal(t, "an invalid token", check("evil.example", "rls_guess", loopback), api.Forbidden)
		testutil.Equal(t, "a valid token", check("rlstore.internal", "rls_admin", loopback), "")
	}
	node.authEnabled = true
	testutil.Equal(t, "an invalid token behind a local proxy", check("rl.example.com", "rls_expired", true),
		api.Unauthorized)
}

// Browsers send no Origin with a same-origin GET, and a node in a container doesn't listen on loopback.
func TestDNSRebindingCannotReadFromAContainer(t *testing.T) {
	const browser = "Mozilla/5.0 (X11; Linux x86_64)"
	g := New(newTestNode(t), nil)
	g.AdvertisedHost = "n1.corp.example"
	for _, tt := range []struct {
		host, agent string
		want        api.Code
	}{
		{"evil.example:8101", browser, api.Forbidden},
		{"localhost:8101", browser, ""},
		{"10.0.0.1:8101", browser, ""},
		{"n2:8101", browser, ""},
		{"n1.corp.example:8101", browser, ""},
		{"limits.corp.example", "curl/8.5.0", ""},
	} {
		r := httptest.NewRequest("GET", "http://"+tt.host, nil)
		r.Header.Set("User-Agent", tt.agent)
		_, err := g.Admit(r, api.RoleRead, access.ClusterWide)
		testutil.Equal(t, tt.host, codeOf(err), tt.want)
	}
}

func TestAMalformedAuthorizationHeaderIsExplained(t *testing.T) {
	node := newTestNode(t)
	for _, header := range [][]string{{"rls_admin"}, {"Basic rls_admin"}, {"Bearer"}, {"Bearer rls_admin", "Bearer x"}} {
		r := httptest.NewRequest("GET", "/", nil)
		r.Header["Authorization"] = header
		node.authEnabled = false
		id, err := New(node, nil).Admit(r, api.RoleRead, access.ClusterWide)
		testutil.Must(t, err)
		testutil.Equal(t, "the reason while auth is off", id.rejectReason, "unknown token")

		node.authEnabled = true
		_, err = New(node, nil).Admit(r, api.RoleRead, access.ClusterWide)
		if codeOf(err) != api.Unauthorized || !strings.Contains(err.Error(), "header has the wrong form") {
			t.Errorf("%q: got %v", header, err)
		}
	}
}

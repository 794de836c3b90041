//go:build check

package proxies

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// balancerIP is the address from which load balancers connect. It is in balancerNetwork.
var balancerIP = &net.TCPAddr{IP: net.IPv4(127, 2, 0, 1)}

const balancerNetwork = "127.2.0.0/16"

// behindBalancer is one of the instructions in docs/client-ip.md.
type behindBalancer struct {
	program       string
	name          string
	edits         []string
	policyEdits   []string
	hasCDN        bool
	proxyProtocol bool
}

func instructions(t *testing.T) []behindBalancer {
	block := func(file string) string { return replace(t, pageFile(t, file), "10.0.0.0/8", balancerNetwork) }
	forCDN := func(text string) string { return replace(t, text, "X-Forwarded-For", "CF-Connecting-IP") }
	haproxy := func(text string) []string { return []string{"bind :8080\n", "bind :8080\n" + text} }
	caddy := func(text string) []string {
		return []string{
			"\t\timport rlstore site", text + "import rlstore site",
			"reverse_proxy 127.0.0.1:3000", "reverse_proxy 127.0.0.1:3000 {\nheader_up X-Forwarded-For {vars.rlstore_address}\n}",
		}
	}
	traefik := func(text string) []string {
		return []string{`web: {address: ":8080"}`, "web:\n    address: \":8080\"\n    " + strings.ReplaceAll(text, "\n", "\n    ")}
	}
	trusting := append(traefik("forwardedHeaders: {trustedIPs: ["+balancerNetwork+"]}"),
		"trustForwardHeader: false", "trustForwardHeader: true")
	return []behindBalancer{
		{program: "caddy", name: "load balancer", edits: caddy(block("load-balancer.caddy"))},
		{program: "caddy", name: "CDN", edits: caddy(forCDN(block("load-balancer.caddy"))), hasCDN: true},
		{program: "traefik", name: "PROXY protocol", edits: traefik(block("load-balancer.yaml")), proxyProtocol: true},
		{program: "traefik", name: "load balancer", edits: trusting, policyEdits: []string{"check:", "check:\n  proxies: 2"}},
		{program: "traefik", name: "CDN", edits: trusting, policyEdits: []string{"check:", "check:\n  proxies: 3"}, hasCDN: true},
		{program: "haproxy", name: "load balancer", edits: haproxy(block("load-balancer.cfg"))},
		{program: "haproxy", name: "CDN", edits: haproxy(forCDN(block("load-balancer.cfg"))), hasCDN: true},
	}
}

func TestEachProxyFindsTheClientBehindOtherProxies(t *testing.T) {
	c := startCluster(t)
	forged := headers("X-Forwarded-For: FORGED", "CF-Connecting-IP: FORGED")
	for _, setup := range instructions(t) {
		t.Run(setup.program+"/"+setup.name, func(t *testing.T) {
			prog := programNamed(t, setup.program)
			prog.edits = setup.edits
			p := startProxy(t, c, prog)
			setLimit(t, c, p, 2, setup.policyEdits...)
			front := &proxy{addr: startHTTPBalancer(t, p.addr, balancerIP, "")}
			if setup.proxyProtocol {
				front.addr = startTCPBalancer(t, p.addr)
			}
			if setup.hasCDN {
				front.addr = startHTTPBalancer(t, front.addr, &net.TCPAddr{IP: net.IPv4(127, 3, 0, 1)}, "CF-Connecting-IP")
			}
			for range 2 { // each user has a separate bucket
				u := newUser(front)
				first := u.Send(forged)
				if setup.policyEdits == nil { // otherwise, the application gets the whole list
					testutil.Equal(t, "the address", fmt.Sprint(first.Values("App-Forwarded-For")), fmt.Sprint([]net.IP{u.IP}))
				}
				testutil.Equal(t, "with forged headers", fmt.Sprint(first.Status, u.Statuses(forged, 3)), "200[200 429 429]")
				u.Site = p.addr
				testutil.Equal(t, "admitted from an untrusted peer", u.Send(forged).Admitted(), false)
			}
		})
	}
}

// startHTTPBalancer adds its peer's address in a separate X-Forwarded-For line, and also sets it in cdnHeader, if any.
// Its users share its connections to the target.
func startHTTPBalancer(t *testing.T, target string, from *net.TCPAddr, cdnHeader string) (addr string) {
	transport := &http.Transport{DialContext: (&net.Dialer{LocalAddr: from}).DialContext}
	server := httptest.NewServer(&httputil.ReverseProxy{Transport: transport, Rewrite: func(r *httputil.ProxyRequest) {
		peer, _, _ := net.SplitHostPort(r.In.RemoteAddr)
		r.Out.URL.Scheme, r.Out.URL.Host = "http", target
		r.Out.Header["X-Forwarded-For"] = append(r.In.Header["X-Forwarded-For"], peer)
		if cdnHeader != "" {
			r.Out.Header.Set(cdnHeader, peer)
		}
	}})
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

// startTCPBalancer sends version 1 of the PROXY protocol.
func startTCPBalancer(t *testing.T, target string) (addr string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testutil.Must(t, err)
	t.Cleanup(func() { l.Close() })
	forward := func(near net.Conn) {
		defer near.Close()
		far, err := (&net.Dialer{LocalAddr: balancerIP}).Dial("tcp", target)
		if err != nil {
			return
		}
		defer far.Close()
		fmt.Fprintf(far, "PROXY TCP4 %s 127.0.0.1 1000 80\r\n", near.RemoteAddr().(*net.TCPAddr).IP)
		go io.Copy(near, far)
		io.Copy(far, near)
	}
	go func() {
		for near, err := l.Accept(); err == nil; near, err = l.Accept() {
			go forward(near)
		}
	}()
	return l.Addr().String()
}

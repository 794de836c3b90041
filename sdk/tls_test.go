//go:build check

package sdk

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// In each case, a new client that fails open makes three takes of a limit of two.
var tlsCases = []struct {
	mark
	ports      string // see [tlsPorts.open]
	isBalanced bool   // the ports have one address
	ca         string // "issuer", or else the root
	want       string // "decided", "open", or else a part of the error's text
}{
	{ports: "plain plain plain", want: "speaks http"},
	{ports: "frozen plain plain", want: "speaks http"},
	{ports: "mutual mutual mutual", want: "client certificate"},
	{ports: "frozen mutual mutual", want: "client certificate"},
	{ports: "mutual1.2", want: "client certificate"},
	{ports: "foreign foreign foreign", want: "CA"},
	{ports: "frozen foreign foreign", want: "CA"},
	{ports: "frozen foreign foreign", isBalanced: true, want: "CA", mark: asksAnAddressOnce},

	{ports: "foreign good good", want: "decided"},
	{ports: "plain mutual foreign good", want: "decided"},
	{ports: "plain mutual foreign good", isBalanced: true, want: "decided", mark: asksAnAddressOnce},
	{ports: "good", ca: "issuer", want: "decided"},

	{ports: "cut cut cut", want: "open"},
	{ports: "foreign frozen", want: "open"},
	{ports: "foreign closed closed", want: "open"},
	{ports: "foreign closed", want: "CA", mark: mark{"node python", "their takes have always failed here"}},
}

var asksAnAddressOnce = mark{"node python", "a new Go client takes an address for one node"}

func TestATLSMistakeIsNoOutage(t *testing.T) {
	programs, c := driverPrograms(t), startCluster(t, 1, false)
	c.must(t, "PUT", "/v1/policies/api", json.RawMessage(`{"limits": [{"rate": 2, "per": "24h"}]}`), nil)
	ports := newTLSPorts(t, strings.TrimPrefix(c.nodes[0].URL(), "http://"))
	for i, tc := range tlsCases {
		t.Run(fmt.Sprintf("%s, balanced=%t, ca=%s", tc.ports, tc.isBalanced, tc.ca), func(t *testing.T) {
			cfg := config{Token: rootToken, OnUnavailable: "open", IsIndirect: true, TimeoutMS: 1000}
			cfg.CAFile = ports.caFiles[tc.ca]
			if tc.want == "decided" {
				cfg.TimeoutMS = 30_000
			}
			var drivers []*driver
			takes := map[*driver]call{}
			for _, p := range programs {
				if !tc.includes(t, p.name) {
					continue
				}
				cfg.Endpoints = nil
				for kind := range strings.FieldsSeq(tc.ports) {
					addr := process.FreeAddr()
					ports.open(t, kind, addr)
					cfg.Endpoints = append(cfg.Endpoints, "https://"+addr)
				}
				if tc.isBalanced {
					cfg.Endpoints = []string{startBalancer(t, cfg.Endpoints)}
				}
				d := startDriver(t, p, cfg)
				d.policy = "api"
				drivers = append(drivers, d)
				takes[d] = call{"op": []byte(`"take"`), "key": fmt.Appendf(nil, `"%s%d"`, p.name, i)}
			}
			for _, decision := range []string{"allowed", "allowed", "denied"} {
				for _, d := range drivers {
					d.started = d.send(t, takes[d], step{})
				}
				for _, d := range drivers {
					if err := checkTLSAnswer(d.await(t, d.started)[0], tc.want, decision); err != nil {
						t.Errorf("%s: %v", d.name, err)
					}
				}
			}
			for _, d := range drivers {
				testutil.Must(t, d.input.Close())
				d.wantCleanExit(t)
			}
		})
	}
	for _, p := range programs {
		if p.name != "go" { // it follows the policies that it knows
			t.Run("running "+p.name, func(t *testing.T) { testRunningClient(t, p, ports) })
		}
	}
}

// testRunningClient changes what is behind the endpoint of one client: after an outage, it comes back with a mistake.
func testRunningClient(t *testing.T, p program, ports *tlsPorts) {
	addr := process.FreeAddr()
	cfg := config{Endpoints: []string{"https://" + addr}, CAFile: ports.caFiles[""], Token: rootToken}
	cfg.OnUnavailable, cfg.TimeoutMS = "open", 1000
	d := startDriver(t, p, cfg)
	d.policy = "api"
	for _, phase := range []struct{ port, want string }{
		{"good", "decided"}, {"cut", "open"}, {"mutual", "client certificate"}, {"good", "decided"},
		{"plain", "open"}, // like a load balancer's error page
		{"foreign", "CA"},
	} {
		t.Run(phase.port, func(t *testing.T) {
			ports.open(t, phase.port, addr)
			testutil.EventuallyOK(t, "the client notices", func() error {
				take := call{"op": []byte(`"take"`), "key": fmt.Appendf(nil, `"%s:%d"`, p.name, d.lastID)}
				return checkTLSAnswer(d.await(t, d.send(t, take, step{}))[0], phase.want, "allowed")
			})
		})
	}
}

func checkTLSAnswer(got answer, want, decision string) error {
	var isRight bool
	switch want {
	case "decided":
		isRight = got.Result == decision && got.Source == "store"
	case "open":
		isRight = got.Result == "allowed" && got.Source == "open"
	default:
		isRight = got.Code == "tls" && strings.Contains(got.Message, want)
	}
	if isRight {
		return nil
	}
	return fmt.Errorf("want %q, got %s by %q; %s: %s", want, got.Result, got.Source, got.Code, got.Message)
}

// tlsPorts opens ports in front of a node without TLS. Its certificates come from a company's issuing CA.
type tlsPorts struct {
	node         string
	own, foreign tls.Certificate
	caFiles      map[string]string
}

func newTLSPorts(t *testing.T, node string) *tlsPorts {
	root := certify(t, "root", nil, true)
	issuer := certify(t, "issuer", &root, true)
	otherRoot := certify(t, "other", nil, true)
	p := &tlsPorts{node: node, caFiles: map[string]string{}}
	p.own = certify(t, "node", &issuer, false)
	p.own.Certificate = append(p.own.Certificate, issuer.Leaf.Raw)
	p.foreign = certify(t, "node", &otherRoot, false)
	for name, ca := range map[string]tls.Certificate{"": root, "issuer": issuer} {
		p.caFiles[name] = filepath.Join(t.TempDir(), "ca.crt")
		text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca.Leaf.Raw})
		testutil.Must(t, os.WriteFile(p.caFiles[name], text, 0o600))
	}
	return p
}

// open opens a port until the end of the test.
func (p *tlsPorts) open(t *testing.T, kind, addr string) {
	if kind == "closed" {
		return
	}
	l, err := net.Listen("tcp", addr)
	testutil.Must(t, err)
	t.Cleanup(func() { l.Close() })
	conf := &tls.Config{Certificates: []tls.Certificate{p.own}}
	serve := func(conn net.Conn) {
		if secure := tls.Server(conn, conf); secure.Handshake() == nil {
			p.forward(secure)
		}
	}
	switch kind {
	case "good":
	case "plain":
		serve = p.forward
	case "foreign":
		conf.Certificates = []tls.Certificate{p.foreign}
	case "mutual":
		conf.ClientAuth = tls.RequireAnyClientCert
	case "mutual1.2": // that version has no alert for a missing certificate
		conf.ClientAuth = tls.RequireAnyClientCert
		conf.MaxVersion = tls.VersionTLS12
	case "cut": // during the handshake
		serve = func(conn net.Conn) { conn.Read(make([]byte, 1<<16)) }
	case "frozen": // only its kernel accepts connections
		return
	default:
		t.Fatalf("unknown kind of port %q", kind)
	}
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			context.AfterFunc(t.Context(), func() { conn.Close() })
			go func() {
				defer conn.Close()
				serve(conn)
			}()
		}
	}()
}

func (p *tlsPorts) forward(conn net.Conn) {
	node, err := net.Dial("tcp", p.node)
	if err != nil {
		return
	}
	go func() {
		defer node.Close()
		io.Copy(node, conn)
	}()
	io.Copy(conn, node)
}

// certify returns a certificate for 127.0.0.1. Without an issuer, it signs itself.
func certify(t *testing.T, name string, issuer *tls.Certificate, isCA bool) tls.Certificate {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	testutil.Must(t, err)
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		IsCA: isCA, BasicConstraintsValid: true,
	}
	if isCA {
		template.KeyUsage = x509.KeyUsageCertSign
	}
	if issuer == nil {
		issuer = &tls.Certificate{Leaf: template, PrivateKey: key}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, issuer.Leaf, key.Public(), issuer.PrivateKey)
	testutil.Must(t, err)
	leaf, err := x509.ParseCertificate(der)
	testutil.Must(t, err)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}
}

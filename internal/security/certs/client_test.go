package certs

import (
	"crypto/tls"
	"os"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestAClientUsesItsRenewedCertificateOnceBothFilesAreThere(t *testing.T) {
	dir := newCA(t, "c", "old", "new")
	client := &tls.Config{InsecureSkipVerify: true}
	testutil.Must(t, UseClientCertificate(client, dir+"/old/tls.crt", dir+"/old/tls.key"))
	pair, err := tls.LoadX509KeyPair(dir+"/old/tls.crt", dir+"/old/tls.key")
	testutil.Must(t, err)
	for _, step := range []struct{ renewed, want string }{{"/tls.crt", "old"}, {"/tls.key", "new"}} {
		testutil.Must(t, os.Rename(dir+"/new"+step.renewed, dir+"/old"+step.renewed))
		server := &tls.Config{Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequireAnyClientCert}
		server.VerifyConnection = func(c tls.ConnectionState) error { return c.PeerCertificates[0].VerifyHostname(step.want) }
		testutil.Must(t, exchange(t, dialTLS(client), listenTLS(server, false)))
	}
}

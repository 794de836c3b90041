package envoy

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"os"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/rlstore/rlstore/internal/security/certs"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// createCerts creates a CA and a certificate for each name. mutual returns a configuration for both sides.
func createCerts(
	t *testing.T, names ...string,
) (dir string, mutual func(own, peer string) credentials.TransportCredentials) {
	dir = t.TempDir() + "/"
	testutil.Must(t, certs.CreateCA(dir))
	for _, name := range names {
		testutil.Must(t, certs.CreateNode(dir, name, "test", []string{name}))
	}
	return dir, func(own, peer string) credentials.TransportCredentials {
		cert, errCert := tls.LoadX509KeyPair(dir+own+"/tls.crt", dir+own+"/tls.key")
		ca, err := os.ReadFile(dir + "ca/ca.crt")
		testutil.Must(t, errors.Join(errCert, err))
		pool := x509.NewCertPool()
		pool.AppendCertsFromPEM(ca)
		return credentials.NewTLS(&tls.Config{
			Certificates: []tls.Certificate{cert}, RootCAs: pool, ClientCAs: pool,
			ServerName: peer, ClientAuth: tls.RequireAndVerifyClientCert,
		})
	}
}

func TestTLSChecksClientsAndReloads(t *testing.T) {
	dir, mutual := createCerts(t, "old", "new", "envoy", "stranger")
	f := start(t, "", vars{
		"GRPC_SERVER_USE_TLS":  "1",
		"GRPC_SERVER_TLS_CERT": dir + "old/tls.crt", "GRPC_SERVER_TLS_KEY": dir + "old/tls.key",
		"GRPC_CLIENT_TLS_CACERT": dir + "ca/ca.crt", "GRPC_CLIENT_TLS_SAN": "envoy",
	})
	call := func(own, peer string) error {
		f.dial(f.grpc, grpc.WithTransportCredentials(mutual(own, peer)))
		_, err := f.ask("a=1")
		return err
	}
	if call("stranger", "old") == nil {
		t.Error("a client with another name was served")
	}
	testutil.Must(t, os.RemoveAll(dir+"old"))
	testutil.Must(t, call("envoy", "old"))
	testutil.Must(t, os.Rename(dir+"new", dir+"old"))
	testutil.Must(t, call("envoy", "new"))
}

func TestAClientNameWithoutACAIsRejected(t *testing.T) {
	dir, _ := createCerts(t, "n")
	env := vars{
		"GRPC_SERVER_USE_TLS": "1", "GRPC_CLIENT_TLS_SAN": "envoy",
		"GRPC_SERVER_TLS_CERT": dir + "n/tls.crt", "GRPC_SERVER_TLS_KEY": dir + "n/tls.key",
	}
	_, err := ReadSettings(func(name string) string { return env[name] }, io.Discard)
	testutil.Contains(t, "the error", fmt.Sprint(err), "GRPC_CLIENT_TLS_SAN needs GRPC_CLIENT_TLS_CACERT")
}

package client_test

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestARejectedCertificateIsNoOutage(t *testing.T) {
	proxy := httptest.NewUnstartedServer(http.NotFoundHandler())
	proxy.Config.ErrorLog = log.New(io.Discard, "", 0)
	proxy.TLS = &tls.Config{ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: x509.NewCertPool()}
	proxy.StartTLS()
	defer proxy.Close()
	trusted := x509.NewCertPool()
	trusted.AddCert(proxy.Certificate())
	for reason, cfg := range map[string]*tls.Config{
		"is not trusted here":                 {RootCAs: x509.NewCertPool()},
		"has rejected the client certificate": {RootCAs: trusted, Certificates: proxy.TLS.Certificates},
	} {
		err := adapter.RemoteOf(newClient(t, []string{proxy.URL}, client.WithTLS(cfg))).CheckAccess(t.Context())
		if !errors.Is(err, adapter.ErrRefused) {
			t.Fatalf("got %v, want a refusal", err)
		}
		testutil.Contains(t, "the reason", err.Error(), reason)
	}
}

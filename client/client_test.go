package client_test

import (
	"crypto/tls"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/rlstore/rlstore/client"
)

func TestEndpointsNeedNoScheme(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Write([]byte(`{"version":"v1"}`)) }))
	defer s.Close()
	c := newClient(t, []string{s.Listener.Addr().String()})
	if v, err := c.Version(t.Context()); err != nil || v.Version != "v1" {
		t.Errorf("got %+v, %v; want version v1", v, err)
	}
}

func TestNewChecksItsArguments(t *testing.T) {
	for _, endpoints := range [][]string{nil, {""}, {"ftp://x"}, {"http://"}, {"http://x?y"}, {"http://ok", "::"}} {
		if c, err := client.New(endpoints); !errors.Is(err, client.ErrInvalidRequest) || c != nil {
			t.Errorf("%q: got %v, want ErrInvalidRequest", endpoints, err)
		}
	}
	for name, opts := range map[string][]client.Option{
		"no timeout":              {client.WithTimeout(0)},
		"no batch in flight":      {client.WithMaxInFlight(0)},
		"TLS with an HTTP client": {client.WithTLS(&tls.Config{}), client.WithHTTPClient(http.DefaultClient)},
	} {
		if _, err := client.New([]string{"http://x"}, opts...); !errors.Is(err, client.ErrInvalidRequest) {
			t.Errorf("%s: got %v, want ErrInvalidRequest", name, err)
		}
	}
}

package client_test

import (
	"crypto/tls"
	"errors"
	"net/http"
	"testing"

	"github.com/rlstore/rlstore/client"
)

func TestNewChecksItsArguments(t *testing.T) {
	for _, endpoints := range [][]string{nil, {""}, {"ftp://x"}, {"http://"}, {"http://x?y"}, {"http://ok", "::"}} {
		if c, err := client.New(endpoints); !errors.Is(err, client.ErrInvalidRequest) || c != nil {
			t.Errorf("%q: got %v, want ErrInvalidRequest", endpoints, err)
		}
	}
	for name, opts := range map[string][]client.Option{
		"no timeout":              {client.WithTimeout(0)},
		"TLS with an HTTP client": {client.WithTLS(&tls.Config{}), client.WithHTTPClient(http.DefaultClient)},
	} {
		if _, err := client.New([]string{"http://x"}, opts...); !errors.Is(err, client.ErrInvalidRequest) {
			t.Errorf("%s: got %v, want ErrInvalidRequest", name, err)
		}
	}
}

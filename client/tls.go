package client

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"
)

// tlsError explains why there is no TLS connection to a node.
type tlsError struct {
	text string
	err  error
}

func (e *tlsError) Error() string { return e.text }

// Unwrap returns the error of the handshake.
func (e *tlsError) Unwrap() error { return e.err }

// connectionError returns a [tlsError] for the usual mistakes with certificates, and a [noResponseError] if the
// node doesn't respond.
func connectionError(at *url.URL, err error) error {
	var (
		unknown x509.UnknownAuthorityError
		name    x509.HostnameError
		invalid x509.CertificateInvalidError
		text    string
	)
	switch {
	case errors.Is(err, http.ErrSchemeMismatch):
		text = "speaks http, not https. Correct the endpoint, or give the node a certificate"
	case errors.As(err, &unknown):
		text = "has a certificate from a CA that is not trusted here. Pass the cluster's ca.crt with --tls-ca (in Go: client.WithTLS)"
	case errors.As(err, &name):
		text = fmt.Sprintf("has a certificate for %s, not for %s. Use a name from the certificate, or create one for this name", namesOf(name.Certificate), at.Hostname())
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		text = fmt.Sprintf("has a certificate that is valid from %s to %s, but it is now %s. Renew the certificate, or correct this machine's clock",
			formatUTC(invalid.Cert.NotBefore), formatUTC(invalid.Cert.NotAfter), formatUTC(time.Now()))
	case errors.Is(err, context.Canceled):
		return err // the node may be fine
	default:
		return &noResponseError{[]string{at.Scheme + "://" + at.Host}, err}
	}
	return &tlsError{at.Scheme + "://" + at.Host + " " + text, err}
}

func formatUTC(t time.Time) string { return t.UTC().Format(time.DateTime) + " UTC" }

// namesOf lists the names and addresses that a certificate is for.
func namesOf(c *x509.Certificate) string {
	names := c.DNSNames
	for _, ip := range c.IPAddresses {
		names = append(names, ip.String())
	}
	if len(names) == 0 {
		return "no name"
	}
	return strings.Join(names, ", ")
}

package client

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/rlstore/rlstore/api"
)

// tlsError explains why there is no TLS connection to a node.
type tlsError struct {
	text string
	err  error
}

func (e *tlsError) Error() string { return e.text }

func (e *tlsError) Unwrap() error { return e.err }

// connectionError returns a [tlsError] for the usual mistakes with certificates, and a [noResponseError] if the
// node doesn't respond.
func connectionError(u *url.URL, err error) error {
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
		text = fmt.Sprintf("has a certificate for %s, not for %s. Use a name from the certificate, or create one for this name",
			namesOf(name.Certificate), u.Hostname())
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		text = fmt.Sprintf("has a certificate that is valid from %s to %s, but it is now %s. "+
			"Renew the certificate, or correct this machine's clock",
			formatUTC(invalid.Cert.NotBefore), formatUTC(invalid.Cert.NotAfter), formatUTC(time.Now()))
	case errors.Is(err, context.Canceled):
		return err // the node may be fine
	default:
		return &noResponseError{[]string{u.Scheme + "://" + u.Host}, err}
	}
	return &tlsError{u.Scheme + "://" + u.Host + " " + text, err}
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

// notANodeError means that the endpoint is not the base URL of a node.
type notANodeError struct {
	endpoint string
	err      error
}

func (e *notANodeError) Error() string {
	return e.endpoint + " is not the base URL of an rlstore node: " + e.err.Error()
}

func (e *notANodeError) Unwrap() error { return e.err }

// noResponseError means that nodes did not respond.
type noResponseError struct {
	nodes []string // base URLs
	err   error    // from one of the nodes
}

// Error gives the cause in plain words, because errors from package net repeat the address and include function names.
func (e *noResponseError) Error() string {
	why := e.err
	var dns *net.DNSError
	var errno syscall.Errno
	var request *url.Error
	switch {
	case errors.Is(why, context.DeadlineExceeded):
		why = errors.New("timed out")
	case errors.As(why, &dns):
		why = fmt.Errorf("looking up %s: %s", dns.Name, dns.Err)
	case errors.As(why, &errno):
		why = errno
	case errors.As(why, &request):
		why = request.Err
	}
	return fmt.Sprintf("no response from %s (%v)", strings.Join(slices.Compact(slices.Sorted(slices.Values(e.nodes))), ", "), why)
}

func (e *noResponseError) Unwrap() error { return e.err }

// isPermanent reports whether a retry at the same node would fail, too.
func isPermanent(err error) bool {
	var p *api.Problem
	if errors.As(err, &p) {
		return p.Outcome == api.NotApplied && !p.Retryable
	}
	var f *notANodeError
	var t *tlsError
	return errors.As(err, &f) || errors.As(err, &t)
}

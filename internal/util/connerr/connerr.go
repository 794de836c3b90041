// Package connerr explains why a connection to a node's API failed, for the Go client and the CLI.
package connerr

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

	"github.com/rlstore/rlstore/internal/util/lookup"
)

// Reasoner is implemented by the errors of the Go client. Reason says what went wrong, but not whether the call was
// applied. It is for the command line, which reports the outcome of a whole command.
type Reasoner interface{ Reason() string }

// TLSError explains why there is no TLS connection to a node.
type TLSError struct {
	text string
	err  error
}

func (e *TLSError) Error() string { return e.text }

func (e *TLSError) Unwrap() error { return e.err }

// ErrMostFailTLS is added to the error of unresponsive nodes if more nodes have a [TLSError].
var ErrMostFailTLS = errors.New("most nodes are up, but TLS fails")

// BlamesTLS reports whether certificates, and not an outage, keep the client from the cluster.
func BlamesTLS(err error) bool {
	return errors.As(err, new(*TLSError)) || errors.Is(err, ErrMostFailTLS)
}

// Classify returns a [TLSError] for the usual mistakes with certificates, and a [NoResponseError] if the node
// doesn't respond.
func Classify(u *url.URL, err error) error {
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
		text = "has a certificate from a CA that is not trusted here. " +
			"Check that --tls-ca (in Go: client.WithTLS) contains this cluster's ca.crt"
	case errors.As(err, &name):
		text = fmt.Sprintf("has a certificate for %s, not for %s. "+
			"Use a name from the certificate, or create one for this name",
			namesOf(name.Certificate), u.Hostname())
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		text = fmt.Sprintf("has a certificate that is valid from %s to %s, but it is now %s. "+
			"Renew the certificate, or correct this machine's clock",
			formatUTC(invalid.Cert.NotBefore), formatUTC(invalid.Cert.NotAfter), formatUTC(time.Now()))
	case strings.HasSuffix(err.Error(), "tls: certificate required"): // package tls exports no error for this
		text = "requires a client certificate. If this is a node's raft port, use its HTTP port (default: 8101). " +
			"If it is a proxy, set --tls-cert and --tls-key"
	case strings.HasSuffix(err.Error(), "remote error: tls: handshake failure"): // TLS 1.2 has no better alert
		text = "has rejected the TLS handshake. If it requires a client certificate, set --tls-cert and --tls-key"
	case rejectsCertificate(err):
		text = "has rejected the client certificate. Check that --tls-cert has not expired, and is from a CA that it trusts"
	case errors.Is(err, context.Canceled):
		return err // the node may be fine
	case errors.Is(err, context.DeadlineExceeded):
		return &NoResponseError{[]string{u.Scheme + "://" + u.Host}, lookup.System.Explain(u.Hostname(), err)}
	default:
		return &NoResponseError{[]string{u.Scheme + "://" + u.Host}, err}
	}
	return &TLSError{u.Scheme + "://" + u.Host + " " + text, err}
}

// rejectsCertificate reports whether the other side has ended a TLS handshake with an alert such as "bad certificate",
// "expired certificate" or "unknown certificate authority".
func rejectsCertificate(err error) bool {
	_, alert, _ := strings.Cut(err.Error(), "remote error: tls: ")
	return strings.Contains(alert, "certificate")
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
	return strings.Join(slices.Compact(names), ", ")
}

// NoResponseError means that nodes did not respond.
type NoResponseError struct {
	Nodes []string // base URLs
	Err   error    // from one of the nodes
}

// Error gives the cause in plain words, because errors from package net repeat the address and include function names.
func (e *NoResponseError) Error() string {
	why := e.Err
	var dns *net.DNSError
	var errno syscall.Errno
	var request *url.Error
	switch {
	case errors.As(why, &dns):
		why = fmt.Errorf("looking up %s: %s", dns.Name, dns.Err)
	case errors.Is(why, context.DeadlineExceeded):
		why = errors.New("timed out")
	case errors.As(why, &errno):
		why = errno
	case errors.As(why, &request):
		why = request.Err
	}
	if op, ok := errors.AsType[*net.OpError](e.Err); ok && op.Op == "proxyconnect" {
		why = fmt.Errorf("cannot reach the proxy: %w", op.Err)
	}
	return fmt.Sprintf("no response from %s (%v)", strings.Join(slices.Sorted(slices.Values(e.Nodes)), ", "), why)
}

func (e *NoResponseError) Unwrap() error { return e.Err }

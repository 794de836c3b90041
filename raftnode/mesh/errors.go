package mesh

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"syscall"
)

// CertificateError returns the part of an error that says which certificate was rejected or is missing.
// It returns nil if there is no such part. In the message, "it" refers to the other node.
func CertificateError(err error) error {
	var theirs *tls.CertificateVerificationError
	var op *net.OpError
	switch {
	case errors.As(err, &theirs):
		return fmt.Errorf("its certificate %w", theirs.Err)
	case errors.As(err, new(tls.RecordHeaderError)):
		return errors.New("it doesn't use TLS")
	case errors.As(err, &op) && op.Op == "remote error":
		return fmt.Errorf("it rejected this node's certificate (%w)", op.Err)
	}
	return nil
}

// Cause returns the part of a call's error that an operator needs, such as "connection refused".
func Cause(err error) error {
	if refused, ok := errors.AsType[*RefusedError](err); ok {
		return refused
	}
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return errno
	}
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded) {
		return errors.New("it did not respond in time")
	}
	return cmp.Or(CertificateError(err), err)
}

// explainReadError rewords certificate errors and timeouts during a handshake.
func explainReadError(err error) error {
	if cause := CertificateError(err); cause != nil {
		return cause
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return errors.New("it did not finish the handshake in time")
	}
	return err
}

// RefusedError says why a node rejected a connection.
type RefusedError struct {
	Reason    string // about the node that rejected it, such as "belongs to another cluster"
	Retryable bool   // it may accept later, for example after it has joined a cluster
}

func (e *RefusedError) Error() string { return "it " + e.Reason }

// needsUpgrade begins the reason of a node that doesn't know the dialing node's format. Every release words it this way.
const needsUpgrade = "needs a newer version of rlstore"

// NeedsUpgrade reports whether the refusing node is too old for this one.
func (e *RefusedError) NeedsUpgrade() bool { return strings.HasPrefix(e.Reason, needsUpgrade) }

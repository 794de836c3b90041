package certs

import (
	"crypto/tls"
	"crypto/x509"
	"sync/atomic"

	"github.com/rlstore/rlstore/internal/util/pipe"
)

// UseClientCertificate makes conf read a certificate for each handshake, so that it can be renewed. While the files
// are unusable, as when only one is replaced yet, conf keeps the last good pair.
func UseClientCertificate(conf *tls.Config, certFile, keyFile string) error {
	var current atomic.Pointer[tls.Certificate]
	reload := func() error {
		cert, err := LoadKeyPair(certFile, keyFile)
		if err == nil {
			current.Store(&cert)
		}
		return err
	}
	hasPipe := pipe.Is(certFile) || pipe.Is(keyFile)
	conf.GetClientCertificate = func(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
		if !hasPipe {
			_ = reload()
		}
		if cert := current.Load(); request.SupportsCertificate(cert) == nil {
			return cert, nil
		}
		return new(tls.Certificate), nil // as crypto/tls does; the server may not need one
	}
	return reload()
}

// ReloadingPool returns a function that reads a file of CAs. While the file is unusable, it returns the last good pool.
func ReloadingPool(path string, first *x509.CertPool) func() *x509.CertPool {
	if pipe.Is(path) {
		return func() *x509.CertPool { return first }
	}
	var current atomic.Pointer[x509.CertPool]
	current.Store(first)
	return func() *x509.CertPool {
		if pool, err := LoadPool(path); err == nil {
			current.Store(pool)
		}
		return current.Load()
	}
}

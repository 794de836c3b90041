package envoy

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"

	"google.golang.org/grpc/credentials"

	"github.com/rlstore/rlstore/internal/security/certs"
)

// reloadingServerTLS returns a configuration that reloads the certificates for each connection. That is cheap
// enough, because Envoy opens few connections.
func reloadingServerTLS(e *env, log *slog.Logger) *tls.Config {
	var current atomic.Pointer[tls.Config]
	first, err := loadServerTLS(e)
	if err != nil {
		e.failf("cannot use the certificates for gRPC: %w", err)
	}
	current.Store(first)
	return &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		if conf, err := loadServerTLS(e); err != nil {
			log.Warn("cannot use the new certificates; keeping the old ones", "error", err)
		} else {
			current.Store(conf)
		}
		return current.Load(), nil
	}}
}

func loadServerTLS(e *env) (*tls.Config, error) {
	conf, err := loadKeyPair(e, "GRPC_SERVER_TLS")
	if err != nil {
		return nil, err
	}
	if conf.ClientCAs, err = loadCertPool(e, "GRPC_CLIENT_TLS_CACERT"); err != nil {
		return nil, err
	}
	name := e.get("GRPC_CLIENT_TLS_SAN")
	if conf.ClientCAs != nil {
		conf.ClientAuth = tls.RequireAndVerifyClientCert
	} else if name != "" {
		return nil, errors.New("GRPC_CLIENT_TLS_SAN needs GRPC_CLIENT_TLS_CACERT")
	}
	if name != "" {
		conf.VerifyConnection = func(c tls.ConnectionState) error { return c.PeerCertificates[0].VerifyHostname(name) }
	}
	return conf, nil
}

func loadXDSCredentials(e *env) (_ credentials.TransportCredentials, err error) {
	conf := &tls.Config{}
	if e.get("CONFIG_GRPC_XDS_CLIENT_TLS_CERT") != "" {
		const prefix = "CONFIG_GRPC_XDS_CLIENT_TLS"
		if err := certs.UseClientCertificate(conf, e.get(prefix+"_CERT"), e.get(prefix+"_KEY")); err != nil {
			return nil, fmt.Errorf("%s_CERT and %s_KEY: %w", prefix, prefix, err)
		}
	}
	conf.ServerName = e.get("CONFIG_GRPC_XDS_SERVER_TLS_SAN")
	conf.RootCAs, err = loadCertPool(e, "CONFIG_GRPC_XDS_SERVER_TLS_CACERT")
	return credentials.NewTLS(conf), err
}

func loadKeyPair(e *env, prefix string) (*tls.Config, error) {
	cert, err := certs.LoadKeyPair(e.get(prefix+"_CERT"), e.get(prefix+"_KEY"))
	if err != nil {
		return nil, fmt.Errorf("%s_CERT and %s_KEY: %w", prefix, prefix, err)
	}
	return &tls.Config{Certificates: []tls.Certificate{cert}}, nil
}

// loadCertPool loads the CA file that a variable names. It returns nil if the variable is not set.
func loadCertPool(e *env, name string) (*x509.CertPool, error) {
	if e.get(name) == "" {
		return nil, nil
	}
	pool, err := certs.LoadPool(e.get(name))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return pool, nil
}

package main

import (
	"bufio"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"os"
)

// security is what each program needs for TLS and a secret. The zero value has neither.
type security struct {
	tls   *tls.Config
	token string
	ca    string // a path

	nodeFlags, clientFlags, redisFlags, wrkFlags, envoy []string
}

func (r *run) newSecurity(ctx context.Context) (security, error) {
	dir, err := r.newDir("certs")
	if err != nil {
		return security{}, err
	}
	_, errCA := output(ctx, r.rlstore, "cert", "ca", "--dir", dir)
	_, errNode := output(ctx, r.rlstore, "cert", "node", "n", "--host", "127.0.0.1", "--dir", dir)
	ca, cert, key := dir+"/ca/ca.crt", dir+"/n/tls.crt", dir+"/n/tls.key"
	token, tokenFile := rand.Text()+rand.Text(), dir+"/token"
	pem, errPEM := os.ReadFile(ca)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(pem)
	return security{
		tls: &tls.Config{RootCAs: roots, ServerName: "127.0.0.1"}, token: token, ca: ca,
		nodeFlags:   []string{"--certs-dir", dir + "/n", "--root-token-file", tokenFile},
		clientFlags: []string{"--tls-ca", ca, "--token-file", tokenFile},
		redisFlags: []string{
			"--tls-cert-file", cert, "--tls-key-file", key, "--tls-ca-cert-file", ca, "--tls-auth-clients", "no",
			"--tls-replication", "yes", "--requirepass", token, "--masterauth", token,
		},
		wrkFlags: []string{"-H", "Authorization: Bearer " + token, "-H", "X-Rlstore-Token: " + token},
		envoy: []string{
			"RLSTORE_TLS_CA=" + ca, "RLSTORE_TOKEN_FILE=" + tokenFile, "GRPC_SERVER_USE_TLS=true",
			"GRPC_SERVER_TLS_CERT=" + cert, "GRPC_SERVER_TLS_KEY=" + key,
		},
	}, errors.Join(errCA, errNode, errPEM, os.WriteFile(tokenFile, []byte(token), 0o600))
}

func (s security) dialRedis(addr string) (*redisConn, error) {
	socket, err := net.Dial("tcp", addr)
	if err != nil {
		return nil, err
	}
	if s.tls != nil {
		socket = tls.Client(socket, s.tls)
	}
	c := &redisConn{Conn: socket, in: bufio.NewReaderSize(socket, 64<<10)}
	if s.token != "" {
		c.command("AUTH", s.token)
		_, _, err = c.flush().line()
	}
	return c, err
}

package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
)

// The rows of the table, and the names of their figures.
const (
	wayGo      = "Go client"
	wayJSON    = "HTTP and JSON"
	wayCheck   = "checks from a proxy"
	wayPool    = "Redis port, a connection for each caller"
	wayOneConn = "Redis port, one connection for all"
	wayEnvoy   = "Envoy's service"
	withoutTLS = ", plain"
	withTLS    = ", with TLS"
)

// measureTLS prints what TLS and a token cost each way in.
func (r *run) measureTLS(ctx context.Context, out io.Writer) error {
	r.figures = figures{}
	steal := startSteal()
	for round := range r.rounds {
		for _, setup := range alternate(round, []string{withoutTLS, withTLS}) {
			loads := func(ctx context.Context) error { return r.driveEachWay(ctx, setup) }
			if err := r.runPart(ctx, round, "each way in"+setup, loads); err != nil {
				return err
			}
		}
	}
	r.steal = steal()
	w := newTable(out)
	w.header("takes/s of 64 callers", "plain", "with TLS and a token", "ratio")
	for _, way := range []string{wayGo, wayJSON, wayCheck, wayPool, wayOneConn, wayEnvoy} {
		plain, secure := way+withoutTLS, way+withTLS
		w.line(way, amount(r.figures.median(plain)), amount(r.figures.median(secure)), r.figures.ratios(secure, plain))
	}
	fmt.Fprintf(w, "\nshards: %s, %s per measurement, rounds: %d\n%s\n", shards(), r.duration, r.rounds, r.machine(ctx))
	return w.Flush()
}

// security is what each program needs for TLS and a token. The zero value has neither.
type security struct {
	tls                                   *tls.Config
	token                                 string
	nodeFlags, clientFlags, envoy, header []string
}

func (r *run) newSecurity(ctx context.Context) (security, error) {
	c, err := r.newCredentials(ctx)
	if err != nil {
		return security{}, err
	}
	token, errToken := os.ReadFile(c.token)
	ca, errCA := os.ReadFile(c.ca)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	return security{
		tls: &tls.Config{RootCAs: roots, ServerName: "127.0.0.1"}, token: string(token),
		nodeFlags: c.nodeFlags(), clientFlags: c.clientFlags(),
		header: []string{"-H", "Authorization: Bearer " + string(token), "-H", "X-Rlstore-Token: " + string(token)},
		envoy: []string{
			"RLSTORE_TLS_CA=" + c.ca, "RLSTORE_TOKEN_FILE=" + c.token, "GRPC_SERVER_USE_TLS=true",
			"GRPC_SERVER_TLS_CERT=" + c.certs + "/tls.crt", "GRPC_SERVER_TLS_KEY=" + c.certs + "/tls.key",
		},
	}, errors.Join(errToken, errCA)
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

func (r *run) driveEachWay(ctx context.Context, setup string) (err error) {
	var s security
	if setup == withTLS {
		if s, err = r.newSecurity(ctx); err != nil {
			return err
		}
	}
	urls, err := r.cluster(ctx, s.nodeFlags...)
	if err != nil {
		return err
	}
	if err := r.putPolicy(ctx, urls, mainPolicy, "strict", perSecond, s.clientFlags...); err != nil {
		return err
	}
	pool := &redisStore{addr: r.redisAddr, security: s}
	defer pool.Close()
	shared, err := pool.conn()
	if err != nil {
		return err
	}
	load := r.load(callers, 1)
	return errors.Join(
		r.bench(ctx, urls, wayGo+setup, load, s.clientFlags...),
		r.wrk(ctx, wayJSON+setup, urls[0]+"/v1/take", jsonTake, s.header...),
		r.wrk(ctx, wayCheck+setup, urls[0]+"/v1/check/"+mainPolicy, proxyCheck, s.header...),
		r.drive(ctx, wayPool+setup, pool, load),
		r.drive(ctx, wayOneConn+setup, shareConn(shared), load),
		r.driveEnvoy(ctx, wayEnvoy+setup, s, "RLSTORE_ENDPOINTS="+urls[0], r.rlstore, "ratelimit"),
	)
}

// shareConn sends takes as Spring does: all callers use one connection, and each command has a write of its own.
func shareConn(c *redisConn) single {
	var writing sync.Mutex
	writer := &redisConn{Conn: c.Conn}
	last := make(chan struct{}) // closed once the latest command has its reply
	close(last)
	return func(_ context.Context, key string) (bool, error) {
		own := make(chan struct{})
		defer close(own)
		writing.Lock()
		previous := last
		last = own
		writer.command("RL.TAKE", mainPolicy, key)
		writer.flush()
		writing.Unlock()
		<-previous
		d, err := c.decision()
		return d.Allowed, err
	}
}

package server

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"go.opentelemetry.io/otel/trace"
	"golang.org/x/sync/errgroup"

	"github.com/rlstore/rlstore/activity"
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/certs"
	"github.com/rlstore/rlstore/dashboard"
	"github.com/rlstore/rlstore/httpapi"
	"github.com/rlstore/rlstore/internal/poll"
	"github.com/rlstore/rlstore/limiter"
	"github.com/rlstore/rlstore/raftnode"
	"github.com/rlstore/rlstore/raftnode/mesh"
	"github.com/rlstore/rlstore/respapi"
	"github.com/rlstore/rlstore/server/catalog"
)

const (
	// When a node stops, each step has a timeout.

	// drainTimeout is for handing over leaderships. This takes milliseconds, but it is
	// impossible without a quorum.
	drainTimeout = 10 * time.Second
	// giveBackTimeout is for returning leases. This takes one or two commits. Leases that are
	// not returned expire.
	giveBackTimeout = 5 * time.Second
	// finishTimeout is for answering open requests. It is longer than the deadline of a
	// request.
	finishTimeout = 6 * time.Second
	// closeTimeout is for stopping Raft. This takes milliseconds, unless the disk is stuck.
	closeTimeout = 10 * time.Second

	// readyEvery is how often a starting node checks whether it is ready.
	readyEvery = 20 * time.Millisecond
)

// Server is one node.
type Server struct {
	cfg      Config
	log      *slog.Logger
	node     *raftnode.Node
	limiter  *limiter.Limiter
	traffic  *activity.Traffic
	denials  *activity.Denials // nil if none are recorded
	http     *http.Server
	feed     *httpapi.Feed
	listener net.Listener
	redis    *respapi.Server // nil without its port
	certs    *certs.Store    // nil without TLS
	ready    chan struct{}
	audit    *httpapi.AuditLog
	before   api.Cluster // later changes are events; see watchReady
	catalog  catalogWatch
	fatal    chan error // capacity 1

	tracer     trace.TracerProvider // nil if no spans are exported
	stopTracer func()
}

// Option is for tests. It changes what users can't configure.
type Option func(*opening)

// opening is a server under construction, with what only [New] needs.
type opening struct {
	*Server
	httpPort, raftPort, redisPort net.Listener

	nodeChanges []func(*raftnode.Config)
	rootToken   *[sha256.Size]byte
	registry    *prometheus.Registry
	peers       *peerRequests
}

// WithListeners replaces the listeners of the API and of the traffic between nodes. The server
// closes them.
func WithListeners(api, nodes net.Listener) Option {
	return func(o *opening) { o.httpPort, o.raftPort = api, nodes }
}

// WithNode changes the configuration of package raftnode, for example the clock, the disk or
// the network.
func WithNode(change func(*raftnode.Config)) Option {
	return func(o *opening) { o.nodeChanges = append(o.nodeChanges, change) }
}

// New opens the node's listeners and its data directory. It doesn't wait for the cluster.
func New(cfg Config, opts ...Option) (*Server, error) {
	cfg = cfg.WithDefaults()
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	s := &Server{cfg: cfg, log: cfg.Logger, feed: httpapi.NewFeed(), ready: make(chan struct{}), fatal: make(chan error, 1)}
	s.catalog.server = s
	o := &opening{Server: s, registry: prometheus.NewRegistry(), peers: &peerRequests{server: s, open: make(chan struct{})}}
	for _, opt := range opts {
		opt(o)
	}
	for _, step := range []func() error{o.openFiles, o.openPorts, o.openNode, o.openTracer} {
		if err := step(); err != nil {
			o.undo()
			return nil, err
		}
	}
	o.addLimiter()
	o.addAPI()
	return s, nil
}

// openFiles opens the files that the configuration names.
func (o *opening) openFiles() (err error) {
	cfg := &o.cfg
	if cfg.httpTLS() {
		files := certs.Files{Dir: cfg.CertsDir, ClusterName: cfg.ClusterName, HTTPCert: cfg.HTTPTLSCert, HTTPKey: cfg.HTTPTLSKey, Host: cfg.httpHost()}
		if o.certs, err = certs.Open(files, o.log); err != nil {
			return fmt.Errorf("cannot use the certificates: %w", err)
		}
		o.registry.MustRegister(o.certs)
	}
	if o.rootToken, err = readRootToken(cfg.RootTokenFile); err != nil {
		return err
	}
	auditFile, err := openAuditLog(cfg.AuditLog)
	if err != nil {
		return err
	}
	o.audit = httpapi.NewAuditLog(auditFile, o.registry, o.log)
	return nil
}

// openPorts listens on all ports, and puts their actual addresses into the configuration.
func (o *opening) openPorts() (err error) {
	cfg := &o.cfg
	if o.httpPort == nil {
		if o.httpPort, err = listen("http", cfg.HTTPAddr, net.KeepAliveConfig{}); err != nil {
			return err
		}
	}
	if o.raftPort == nil {
		if o.raftPort, err = listen("raft", cfg.RaftAddr, mesh.KeepAlive); err != nil {
			return err
		}
	}
	if cfg.RedisAddr != "" {
		if o.redisPort, err = listen("redis", cfg.RedisAddr, net.KeepAliveConfig{}); err != nil {
			return err
		}
		cfg.RedisAddr = o.redisPort.Addr().String()
	}
	cfg.HTTPAdvertise = cmp.Or(cfg.HTTPAdvertise, cfg.scheme()+o.httpPort.Addr().String())
	cfg.RaftAdvertise = cmp.Or(cfg.RaftAdvertise, o.raftPort.Addr().String())
	return nil
}

func (o *opening) openNode() (err error) {
	cfg := &o.cfg
	nc := raftnode.Config{
		NodeID: cfg.NodeID, DataDir: cfg.DataDir,
		RaftAdvertise: cfg.RaftAdvertise, HTTPAdvertise: cfg.HTTPAdvertise,
		BootstrapExpect: cfg.BootstrapExpect, Join: cfg.Join, Shards: cfg.Shards,
		Version: Version().Version, Listener: o.raftPort, Dial: mesh.DialTCP, Logger: o.log,

		OnForward:         o.peers.forwarded,
		OnQuestion:        o.peers.answer,
		OnApply:           o.catalog.applied,
		OnEvents:          o.reportIfReady,
		OnFatal:           o.Abort,
		Warnings:          o.warnings,
		Problem:           o.certs.Problem,
		CertificateExpiry: o.certs.Expiry,
	}
	if conf := o.certs.Node(); conf != nil {
		nc.Listener = certs.Listen(o.raftPort, conf, cfg.TLSMigrate)
		nc.Dial = certs.Dial(mesh.DialTCP, conf, cfg.TLSMigrate)
		nc.AutoApprove = !cfg.TLSMigrate // only nodes with a certificate can connect
	}
	if o.rootToken != nil {
		nc.RequireAuth, nc.RootToken = true, hex.EncodeToString(o.rootToken[:4])
	}
	for _, change := range o.nodeChanges {
		change(&nc)
	}
	if o.node, err = raftnode.Open(nc); err != nil {
		return err
	}
	o.before = o.node.Cluster()
	o.log = o.log.With("node", o.node.NodeID())
	return nil
}

// undo closes what a failed [New] has opened.
func (o *opening) undo() {
	if o.node != nil {
		o.node.Close()
	}
	for _, l := range []net.Listener{o.httpPort, o.raftPort, o.redisPort} {
		if l != nil {
			l.Close()
		}
	}
}

func (o *opening) addLimiter() {
	if size, _ := o.cfg.denialsSize(); size > 0 {
		o.denials = activity.NewDenials(filepath.Join(o.cfg.DataDir, "denials"), int64(size))
	}
	metrics, shards := limiter.NewMetrics(o.registry), shardLogs{o.node.Shards}
	o.traffic = &metrics.Traffic
	o.limiter = limiter.New(limiter.Config{
		Catalog: catalog.Adapter{Node: o.node}, Log: shards, Replicas: shards, Waiting: shards.Waiting,
		AllowInline: o.cfg.AllowInlineLimits, Logger: o.log, Metrics: metrics, Denials: o.denials,
	})
	close(o.peers.open)
}

// addAPI sets up the ports for HTTP and Redis clients.
func (o *opening) addAPI() {
	o.registry.MustRegister(o.limiter, o.node.Metrics(), o.node.GroupMetrics(), buildInfo(),
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	handler := httpapi.New(httpapi.Config{
		Limiter: o.limiter, Node: o.node, Members: members{o.node, o.limiter}, Snapshots: o.node,
		Cluster: o.node.Cluster, Ready: o.checks, Events: o.feed, Version: Version(),
		Top: o.top, Traffic: o.allTraffic, Denials: o.allDenials,
		RootToken: o.rootToken, Audit: o.audit, AllowInline: o.cfg.AllowInlineLimits,
		Metrics: o.registry, Registerer: o.registry, Tracer: o.tracer, Logger: o.log,
	})
	limit := httpapi.LimitConns(o.registry)
	forClients := func(l net.Listener) net.Listener {
		if conf := o.certs.API(); conf != nil {
			return certs.Listen(limit(l), conf, o.cfg.TLSMigrate)
		}
		return limit(l)
	}
	o.listener = forClients(o.httpPort)
	o.http = httpapi.NewServer(dashboard.Wrap(handler, o.cfg.UIKeyLength), o.log)
	if o.redisPort != nil {
		o.redis = &respapi.Server{Listener: forClients(o.redisPort), Authorize: handler.AuthorizeToken, Decide: o.limiter.DecideFor}
	}
}

// warnings says what an operator must do soon.
func (s *Server) warnings() []string {
	list := s.certs.Warnings()
	if s.cfg.TLSMigrate {
		list = append(list, "--tls-migrate lets anyone who can reach the port for nodes read and change everything; when all nodes and clients use TLS, restart without it")
	}
	return list
}

// listen opens a TCP listener. what is the first part of the flag's name.
func listen(what, addr string, keepAlive net.KeepAliveConfig) (net.Listener, error) {
	config := net.ListenConfig{KeepAliveConfig: keepAlive}
	l, err := config.Listen(context.Background(), "tcp", addr)
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return nil, fmt.Errorf("the %s address %s is in use by another process; stop that one or set --%s-addr", what, addr, what)
	case err != nil:
		return nil, fmt.Errorf("cannot listen on the %s address: %w", what, err)
	}
	return l, nil
}

// peerRequests answers requests of other nodes. They can arrive before the limiter exists,
// because it needs the node.
type peerRequests struct {
	open   chan struct{}
	server *Server // complete once open is closed
}

func (p *peerRequests) forwarded(ctx context.Context, shard uint32, batch []byte) ([]byte, error) {
	select {
	case <-p.open:
		return p.server.decideForwarded(ctx, shard, batch)
	case <-ctx.Done():
		return nil, api.NewProblem(api.NoLeader, "the node is still starting")
	}
}

func (p *peerRequests) answer(ctx context.Context, request json.RawMessage) (any, error) {
	var q question
	if err := json.Unmarshal(request, &q); err != nil {
		return nil, err
	}
	select {
	case <-p.open:
		return p.server.answer(ctx, q)
	default:
		return nil, api.NewProblem(api.NoLeader, "the node is still starting")
	}
}

// Ready returns a channel that is closed when the node is ready: all shards have a leader.
func (s *Server) Ready() <-chan struct{} { return s.ready }

// Store returns direct access to the buckets, without any check of tokens.
func (s *Server) Store() api.Store { return s.limiter }

// HTTPURL returns the URL of the node's API.
func (s *Server) HTTPURL() string { return s.cfg.HTTPAdvertise }

// RaftAddr returns the address where other nodes reach this one.
func (s *Server) RaftAddr() string { return s.cfg.RaftAdvertise }

// RedisAddr returns the address of the Redis port, or "".
func (s *Server) RedisAddr() string { return s.cfg.RedisAddr }

// Cluster returns the state of the cluster as this node knows it.
func (s *Server) Cluster() api.Cluster { return s.node.Cluster() }

// NodeID returns the node's id.
func (s *Server) NodeID() string { return s.node.NodeID() }

// Run serves until ctx ends. Then it hands over the leaderships, answers the open requests and
// stops. After a fatal error it stops at once and returns the error.
func (s *Server) Run(ctx context.Context) error {
	defer s.stopTracer()
	go func() {
		if err := s.http.Serve(s.listener); !errors.Is(err, http.ErrServerClosed) {
			s.Abort(fmt.Errorf("the API stopped listening: %w", err))
		}
	}()
	s.log.Info("serving", "http", s.cfg.HTTPAdvertise, "raft", s.cfg.RaftAdvertise)

	var background sync.WaitGroup
	defer background.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	running, stopped := context.WithCancel(context.Background()) // includes the shutdown
	defer stopped()
	background.Go(func() { s.watchReady(ctx) })
	background.Go(func() { s.watchEvents(running) })
	if s.certs != nil {
		background.Go(func() { s.certs.Run(running) })
	}
	if s.denials != nil {
		background.Go(func() { s.denials.Run(running, s.node.DiskLow, s.log) })
	}
	var redis sync.WaitGroup
	if s.redis != nil {
		redis.Go(func() { s.redis.Serve(ctx) })
	}

	select {
	case err := <-s.fatal:
		s.http.Close()
		s.limiter.Abandon()
		return errors.Join(err, closeWithin(closeTimeout, s.node.Close))
	case <-ctx.Done():
	}
	redis.Wait()
	return s.shutdown()
}

// RunWith is like Run, but also runs a service that needs the node. The service starts once the node is ready,
// and stops first.
func (s *Server) RunWith(ctx context.Context, service func(context.Context) error) error {
	needed, release := context.WithCancel(context.Background())
	both, ctx := errgroup.WithContext(ctx)
	both.Go(func() error { return s.Run(needed) })
	both.Go(func() error {
		defer release()
		select {
		case <-s.ready:
			return service(ctx)
		case <-ctx.Done():
			return nil
		}
	})
	return both.Wait()
}

// Abort makes Run stop at once and return err. Only the first call has an effect.
func (s *Server) Abort(err error) {
	select {
	case s.fatal <- err:
	default:
	}
}

// shutdown stops the node cleanly. The API still answers while leaderships are handed over.
func (s *Server) shutdown() error {
	gctx, cancel := context.WithTimeout(context.Background(), giveBackTimeout)
	s.limiter.GiveBack(gctx)
	cancel()
	s.log.Info("stopping; handing over leaderships")
	dctx, cancel := context.WithTimeout(context.Background(), drainTimeout)
	if err := s.node.Drain(dctx); err != nil {
		s.log.Info("could not hand over all leaderships; the other nodes will elect new leaders", "error", err)
	}
	cancel()
	s.feed.Close() // ends the event streams, for which Shutdown would wait
	fctx, cancel := context.WithTimeout(context.Background(), finishTimeout)
	defer cancel()
	if err := s.http.Shutdown(fctx); err != nil {
		s.log.Warn("closed requests that took too long", "error", err)
		s.http.Close()
	}
	err := closeWithin(closeTimeout, s.node.Close)
	s.log.Info("stopped")
	select {
	case fatal := <-s.fatal:
		return errors.Join(fatal, err)
	default:
		return err
	}
}

// closeWithin calls closeNode and waits for it, but not longer than d. A stuck disk must not
// keep the process alive.
func closeWithin(d time.Duration, closeNode func() error) error {
	closed := make(chan error, 1)
	go func() { closed <- closeNode() }()
	select {
	case err := <-closed:
		return err
	case <-time.After(d):
		return fmt.Errorf("the node did not stop within %v; the disk may be stuck", d)
	}
}

// watchReady closes ready when all checks pass.
func (s *Server) watchReady(ctx context.Context) {
	fails := func(c raftnode.Check) bool { return !c.OK }
	if poll.Until(ctx, readyEvery, func() bool { return !slices.ContainsFunc(s.node.Ready(), fails) }) != nil {
		return
	}
	now := s.node.Cluster()
	if len(s.before.Shards) == 0 { // the node is new
		s.before = now
	}
	s.before.Shards = now.Shards // keep the old members, so that changes during the downtime become events
	s.catalog.start()
	close(s.ready)
	s.log.Info("ready")
}

// checks returns the node's readiness checks for the API.
func (s *Server) checks() []httpapi.Check {
	var out []httpapi.Check
	for _, c := range s.node.Ready() {
		out = append(out, httpapi.Check(c))
	}
	return out
}

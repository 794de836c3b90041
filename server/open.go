package server

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"path/filepath"
	"syscall"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/rlstore/rlstore/activity"
	"github.com/rlstore/rlstore/certs"
	"github.com/rlstore/rlstore/dashboard"
	"github.com/rlstore/rlstore/httpapi"
	"github.com/rlstore/rlstore/limiter"
	"github.com/rlstore/rlstore/raftnode"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/mesh"
	"github.com/rlstore/rlstore/respapi"
	"github.com/rlstore/rlstore/server/catalog"
)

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

// CannotWrite reports whether [New] failed because the data directory is not writable, or is in use.
func CannotWrite(err error) bool {
	return errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EROFS) || errors.Is(err, syscall.ENOTDIR) ||
		errors.Is(err, fs.ErrNotExist) || errors.Is(err, disk.ErrInUse)
}

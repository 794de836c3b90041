package server

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/rlstore/rlstore/httpapi"
	"github.com/rlstore/rlstore/httpapi/dashboard"
	"github.com/rlstore/rlstore/internal/security/access"
	"github.com/rlstore/rlstore/internal/security/certs"
	"github.com/rlstore/rlstore/internal/text/textfile"
	"github.com/rlstore/rlstore/internal/util/logqueue"
	"github.com/rlstore/rlstore/internal/util/lookup"
	"github.com/rlstore/rlstore/limiter"
	"github.com/rlstore/rlstore/limiter/fairshare"
	"github.com/rlstore/rlstore/limiter/guard"
	"github.com/rlstore/rlstore/limiter/overload"
	"github.com/rlstore/rlstore/limiter/usage"
	"github.com/rlstore/rlstore/observe/activity"
	"github.com/rlstore/rlstore/observe/activity/denials"
	"github.com/rlstore/rlstore/observe/audit"
	"github.com/rlstore/rlstore/observe/events"
	"github.com/rlstore/rlstore/observe/tracing/otlp"
	"github.com/rlstore/rlstore/observe/webhook"
	"github.com/rlstore/rlstore/raftnode"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/mesh"
	"github.com/rlstore/rlstore/server/config"
	"github.com/rlstore/rlstore/server/redis"
)

// Option changes what users can't configure.
type Option func(*builder)

// builder holds a server under construction, and the state that only [New] needs.
type builder struct {
	*Server
	httpListener, raftListener, redisListener net.Listener

	nodeChanges []func(*raftnode.Config)
	rootToken   *[sha256.Size]byte
	secrets     webhook.Secrets
	registry    *prometheus.Registry
	activity    *activity.Cluster

	trustsDockerHost bool
}

// WithListeners replaces the listeners for the API and for other nodes. The server
// closes them.
func WithListeners(api, nodes net.Listener) Option {
	return func(b *builder) { b.httpListener, b.raftListener = api, nodes }
}

// WithNode changes the configuration of package raftnode, for example the clock, the disk or
// the network.
func WithNode(change func(*raftnode.Config)) Option {
	return func(b *builder) { b.nodeChanges = append(b.nodeChanges, change) }
}

// WithOwnProcess says that no other node runs in this process, so all its CPU time is that of the node.
func WithOwnProcess() Option {
	return WithNode(func(c *raftnode.Config) { c.CPUTime = processCPUTime })
}

// WithOverloadMonitor makes the node watch for a lack of CPU time; see package overload. Tests leave it out if
// they run in virtual time, or keep the node's process busy themselves.
func WithOverloadMonitor() Option {
	return func(b *builder) { b.watchesOverload = true }
}

func processCPUTime() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // it fails only for invalid arguments
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// New opens the node's listeners and its data directory. It doesn't wait for the cluster.
func New(cfg config.Config, opts ...Option) (*Server, error) {
	cfg = cfg.WithDefaults()
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	s := &Server{
		cfg: cfg, log: cfg.Logger, feed: events.NewFeed(), rejections: redis.NewRejections(),
		ready: make(chan struct{}), fatal: make(chan error, 1),
	}
	s.watcher = events.NewWatcher(s.publish)
	b := &builder{Server: s, registry: prometheus.NewRegistry()}
	for _, opt := range opts {
		opt(b)
	}
	for _, step := range []func() error{b.openFiles, b.openPorts, b.openNode, b.openTracer} {
		if err := step(); err != nil {
			b.closeAll()
			return nil, err
		}
	}
	b.addLimiter()
	b.addAPI()
	s.node.Start(raftnode.Handlers{Forward: s.decideForwarded, Query: b.activity.Answer, Flush: s.flush})
	return s, nil
}

// openFiles opens the files that the configuration names.
func (b *builder) openFiles() (err error) {
	cfg := &b.cfg
	if cfg.HasHTTPTLS() {
		files := certs.Files{
			Dir: cfg.CertsDir, ClusterName: cfg.ClusterName, Host: cfg.HTTPHost(),
			HTTPCert: cfg.HTTPTLSCert, HTTPKey: cfg.HTTPTLSKey,
		}
		if b.certs, err = certs.Open(files, b.log); err != nil {
			return fmt.Errorf("cannot use the certificates: %w", err)
		}
		b.registry.MustRegister(b.certs)
	}
	if b.rootToken, err = access.ReadTokenFile("--root-token-file", cfg.RootTokenFile, textfile.Decode); err != nil {
		return err
	}
	if b.secrets, err = webhook.ReadSecrets(cfg.WebhookSecretFile); err != nil {
		return err
	}
	hazards := cfg.Hazards() // the command has logged these
	if warning := b.secrets.Warning(); warning != "" {
		b.log.Warn(warning)
		hazards = append(hazards, warning)
	}
	if len(hazards) > 0 && disk.IsNew(cfg.DataDir) {
		return fmt.Errorf("cannot start a new node: %s", strings.Join(hazards, "\n"))
	}
	auditFile, err := audit.OpenFile(cfg.AuditLog)
	if err != nil {
		return withWriteAdvice(err, "audit-log", cfg.AuditLog)
	}
	b.audit = audit.NewLog(auditFile, b.registry, b.log)
	return nil
}

func (b *builder) openNode() (err error) {
	cfg := &b.cfg
	nc := raftnode.Config{
		Name: cfg.NodeID, DataDir: cfg.DataDir, Zone: cfg.Zone,
		RaftAdvertise: cfg.RaftAdvertise, HTTPAdvertise: cfg.HTTPAdvertise,
		BootstrapExpect: cfg.BootstrapExpect, Join: cfg.Join, Shards: cfg.Shards, FsyncInterval: cfg.FsyncInterval,
		ShardsIsDefault: !cfg.IsSet("shards"), WebhookSecrets: b.secrets,
		BackupTo: cfg.BackupTo, BackupInterval: cfg.BackupInterval, BackupKeep: cfg.BackupKeep,
		Version: Version().Version, Listener: b.raftListener, Dial: mesh.DialTCP, Names: lookup.Peers,
		Logger: b.log,

		OnCatalogChange: b.watcher.CheckCatalog,
		OnEvents:        b.watcher.ReportEntry,
		OnFatal:         b.Abort,
		Health:          b.health,
	}
	if conf := b.certs.NodeTLS(); conf != nil {
		nc.Listener = certs.Listen(b.raftListener, conf, cfg.TLSMigrate)
		nc.Dial = certs.Dial(mesh.DialTCP, conf, cfg.TLSMigrate)
		nc.AutoApprove = !cfg.TLSMigrate // only nodes with a certificate can connect
	}
	if b.rootToken != nil {
		nc.RootTokenFingerprint = hex.EncodeToString(b.rootToken[:4])
	}
	for _, change := range b.nodeChanges {
		change(&nc)
	}
	if b.node, err = raftnode.Open(nc); err != nil {
		return dataDirError{withWriteAdvice(err, "data-dir", cfg.DataDir)}
	}
	b.atStartup = b.node.Cluster()
	b.log = b.log.With("node", b.node.Name())
	return nil
}

// dataDirError is an error from opening the data directory.
type dataDirError struct{ error }

func (e dataDirError) Unwrap() error { return e.error }

// IsDataDirUnusable reports whether [New] failed because the data directory is not writable, or is in use.
func IsDataDirUnusable(err error) bool {
	if !errors.As(err, new(dataDirError)) || errors.Is(err, disk.ErrDamaged) {
		return false
	}
	return errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EROFS) || errors.Is(err, syscall.ENOTDIR) ||
		errors.Is(err, fs.ErrNotExist) || errors.Is(err, disk.ErrInUse)
}

// closeAll closes what a failed [New] has opened.
func (b *builder) closeAll() {
	if b.node != nil {
		b.node.Close()
	}
	for _, l := range []net.Listener{b.httpListener, b.raftListener, b.redisListener, b.pprofListener} {
		if l != nil {
			l.Close()
		}
	}
}

// openDenials opens the record of denials, unless it is switched off. Takes work without it, so it can't fail.
func (b *builder) openDenials(isNewNode bool) {
	dir := filepath.Join(b.cfg.DataDir, "denials")
	var err error
	if size, _ := b.cfg.DenialsBytes(); size > 0 {
		b.denials = denials.NewLog(dir, int64(size))
		err = b.denials.Open(time.Now(), isNewNode)
	} else {
		err = denials.MarkOff(dir)
	}
	if err != nil {
		b.log.Warn("could not write the record of denials; takes are not affected", "error", err)
	}
}

func (b *builder) addLimiter() {
	isNewNode := b.node.Cluster().ClusterID == ""
	b.openDenials(isNewNode)
	b.recorder = activity.NewRecorder(activity.Config{
		LimitSet: catalog{b.node}.LimitSet, LimitSets: catalog{b.node}.limitSets,
		Registerer: b.registry, Denials: b.denials, IsNewNode: isNewNode,
	})
	b.recorder.ExportZeros()
	b.activity = &activity.Cluster{
		NodeID: b.node.Name(), Recorder: b.recorder, QueryPeers: b.node.QueryPeers, RemovedMembers: b.removedMembers,
		RestoredAt: b.restoredAt,
	}
	b.limiter = limiter.New(limiter.Config{
		Catalog: catalog{b.node}, Shards: nodeShards{b.node.Groups(), b.node.Reads},
		AllowInline: b.cfg.AllowInlineLimits, Logger: b.log, Registerer: b.registry, Recorder: b.recorder,
		FlushOnPeers: b.Server.flushOnPeers, LeastCommitTime: b.node.LeastCommitTime,
		CheckDataLoss: b.node.CheckDataLoss,
	})
	b.node.Backups.CollectSpent = b.limiter.CollectAllSpent
}

// addAPI sets up the ports for HTTP and Redis clients.
func (b *builder) addAPI() {
	b.registry.MustRegister(b.node.Collectors()...)
	b.registry.MustRegister(buildInfo(), logqueue.Collector(), collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	g := guard.New(b.node, b.rootToken)
	g.CheckDataLoss = b.node.CheckDataLoss
	g.Logger = b.log
	g.TrustsDockerHost = b.trustsDockerHost
	g.AdvertisedHost = b.cfg.HTTPHost()
	b.registry.MustRegister(g.Collectors()...)
	b.guard = g
	var archive httpapi.Archive
	if b.node.Archive != nil {
		archive = b.node.Archive
	}
	handler := httpapi.New(httpapi.Config{
		Limiter: b.limiter, Catalog: b.node, Members: members{b.node, b.limiter}, Backups: b.node.Backups, Archive: archive,
		Cluster: b.node.Cluster, Ready: b.node.ReadinessChecks, Events: b.feed, Version: Version(),
		Activity: b.activity, Usage: usage.NewReporter(b.node.Reads, b.limiter.CollectSpent), Guard: g, Audit: b.audit,
		Metrics: b.registry, Registerer: b.registry, Tracer: b.tracer, Logger: b.log, ClusterID: b.node.ClusterID,
		Clock: b.node,
	})
	b.overload = overload.NewMonitor(b.registry, b.log)
	limit := fairshare.LimitConns(b.registry, b.log)
	bounded := func(l net.Listener) net.Listener { return limit(b.overload.Protect(l)) }
	withTLS := func(l net.Listener) net.Listener {
		if conf := b.certs.APITLS(); conf != nil {
			return certs.Listen(l, conf, b.cfg.TLSMigrate)
		}
		return l
	}
	b.listener = withTLS(bounded(b.httpListener))
	withPages := dashboard.Wrap(handler, handler.Usage.Search, g, b.cfg.UIKeyLength)
	b.http = httpapi.NewServer(b.overload.CountHangUps(withPages), b.log)
	b.http.IdleTimeout, b.http.CanServe = b.cfg.HTTPIdleTimeout, b.canServe
	b.http.Calls = handler
	b.registry.MustRegister(b.rejections)
	if b.redisListener != nil {
		scripts, _ := redis.ParseScripts(b.cfg.RedisScripts) // New has validated them
		b.redis = &redis.Server{
			Listener: withTLS(redis.ReadAhead(bounded(b.redisListener))), Guard: g, Logger: b.log,
			Store: b.audit.WatchResets(b.limiter.Adapter()), Rejections: b.rejections, Scripts: scripts,
			CanServe: b.canServe,
		}
	}
}

// openTracer starts exporting spans, if the environment asks for it.
func (b *builder) openTracer() error {
	service := map[string]string{
		"service.name": "rlstore", "service.version": release, "service.instance.id": b.node.Name(),
	}
	b.tracer, b.stopTracer = otlp.Open(otlp.Protocol(b.log), service, b.log)
	return nil
}

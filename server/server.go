package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"go.opentelemetry.io/otel/trace"
	"golang.org/x/sync/errgroup"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/httpapi"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/security/certs"
	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/internal/util/profile"
	"github.com/rlstore/rlstore/limiter"
	"github.com/rlstore/rlstore/limiter/guard"
	"github.com/rlstore/rlstore/limiter/overload"
	"github.com/rlstore/rlstore/observe/activity"
	"github.com/rlstore/rlstore/observe/activity/denials"
	"github.com/rlstore/rlstore/observe/audit"
	"github.com/rlstore/rlstore/observe/events"
	"github.com/rlstore/rlstore/raftnode"
	"github.com/rlstore/rlstore/server/config"
	"github.com/rlstore/rlstore/server/redis"
)

const (
	// drainTimeout is for transferring leadership. This takes milliseconds, but it is
	// impossible without a quorum.
	drainTimeout = 10 * time.Second
	// returnLeasesTimeout is for returning leases. This takes one or two commits. Leases that are
	// not returned expire.
	returnLeasesTimeout = 5 * time.Second
	// finishTimeout is for answering open requests. It is longer than the deadline of a
	// request.
	finishTimeout = 6 * time.Second
	// closeTimeout is for stopping Raft. This takes milliseconds, unless the disk is stuck.
	closeTimeout = 10 * time.Second

	// shardsTimeout is how long a service waits for the shards of a node that has its catalog. It allows for an election.
	shardsTimeout = 3 * time.Second

	// readyPollInterval is how often a starting node checks whether it is ready.
	readyPollInterval = 20 * time.Millisecond
)

// Server is one node.
type Server struct {
	cfg        config.Config
	log        *slog.Logger
	node       *raftnode.Node
	limiter    *limiter.Limiter
	guard      *guard.Guard
	recorder   *activity.Recorder
	denials    *denials.Log // nil if none are recorded
	http       *httpapi.Server
	listener   net.Listener  // accepts HTTP connections
	redis      *redis.Server // nil without --redis-addr
	rejections *redis.Rejections
	certs      *certs.Store // nil without TLS
	ready      chan struct{}
	fatal      chan error // capacity 1

	pprofListener net.Listener // nil without --pprof-addr
	portWarnings  []string

	overload        *overload.Monitor
	watchesOverload bool

	watcher   *events.Watcher
	atStartup api.Cluster // see [events.Watcher.Start]
	feed      *events.Feed
	audit     *audit.Log

	tracer     trace.TracerProvider // nil if no spans are exported
	stopTracer func()
}

// health returns the issues that need an operator's attention.
func (s *Server) health() raftnode.Health {
	var h raftnode.Health
	if s.limiter != nil { // the node is opened first
		h.Warnings, h.Load = s.limiter.Warnings(), s.limiter.Load()
	}
	if s.limiter != nil && s.node.Archive != nil {
		h.Warnings = append(h.Warnings, s.node.Archive.Warnings()...)
	}
	h.Warnings = append(h.Warnings, s.cfg.Warnings()...)
	h.Warnings = append(h.Warnings, s.portWarnings...)
	h.Warnings = append(h.Warnings, s.rejections.Warnings()...)
	if s.guard != nil {
		h.Warnings = append(h.Warnings, s.guard.Warnings()...)
	}
	if s.overload != nil {
		h.Warnings = append(h.Warnings, s.overload.Warnings()...)
	}
	if s.certs == nil {
		return h
	}
	h.Problem, h.CertificateExpiry = s.certs.Problem(), s.certs.Expiry()
	h.Warnings = append(h.Warnings, s.certs.Warnings()...)
	if s.cfg.TLSMigrate {
		h.Warnings = append(h.Warnings,
			"--tls-migrate lets anyone who can reach the raft port read and change everything; "+
				"when all nodes and clients use TLS, restart without it")
	}
	return h
}

// Ready returns a channel that is closed once all the checks of /readyz have passed.
func (s *Server) Ready() <-chan struct{} { return s.ready }

// Store returns the node's entry point, for a service in the same process.
func (s *Server) Store() adapter.Store { return localStore{s.limiter.Adapter(), s.node} }

type localStore struct {
	adapter.Store
	node *raftnode.Node
}

// FindCheck implements [adapter.CheckFinder].
func (s localStore) FindCheck(_ context.Context, policy string) (*api.Check, error) {
	if p := s.node.CatalogView().Policy(policy); p != nil {
		return p.Doc.Check, nil
	}
	return nil, api.NewProblem(api.UnknownPolicy, "there is no policy %.140q", policy)
}

// HTTPURL returns the URL of the node's API.
func (s *Server) HTTPURL() string { return s.cfg.HTTPAdvertise }

// RaftAddr returns the address where other nodes reach this one.
func (s *Server) RaftAddr() string { return s.cfg.RaftAdvertise }

// RedisAddr returns the address of the Redis port, or "".
func (s *Server) RedisAddr() string { return s.cfg.RedisAddr }

// Cluster returns the state of the cluster as this node knows it.
func (s *Server) Cluster() api.Cluster { return s.node.Cluster() }

// Name returns the node id, which is configured or generated.
func (s *Server) Name() string { return s.node.Name() }

// ReopenAuditLog lets the audit log continue in a new file, after its old one was moved away.
func (s *Server) ReopenAuditLog() { s.audit.Reopen() }

// canServe reports whether this node can decide any take.
func (s *Server) canServe() bool {
	return s.node.CheckMembership() == nil && s.node.CatalogUsable() && s.node.Groups().AnyShardServes()
}

// Node returns the Raft node. Only simulations need it.
func (s *Server) Node() *raftnode.Node { return s.node }

// Run serves until ctx ends. Then it transfers leadership, answers the open requests and
// stops. After a fatal error it stops at once and returns the error.
func (s *Server) Run(ctx context.Context) error {
	defer s.stopTracer()
	go func() {
		if err := s.http.Serve(s.listener); !errors.Is(err, http.ErrServerClosed) {
			s.Abort(fmt.Errorf("the API stopped listening: %w", err))
		}
	}()
	if s.pprofListener != nil {
		profiles := &http.Server{Handler: profile.Handler(), ReadHeaderTimeout: time.Minute}
		defer profiles.Close()
		go profiles.Serve(s.pprofListener)
	}
	s.log.Info("serving", "http", s.cfg.HTTPAdvertise, "raft", s.cfg.RaftAdvertise)

	var background sync.WaitGroup
	defer background.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	running, stopRunning := context.WithCancel(context.Background()) // includes the shutdown
	defer stopRunning()
	background.Go(func() {
		if s.awaitReady(ctx) == nil {
			s.watcher.Start(s.node, s.atStartup) // before Ready, so that it sees the changes that callers make next
			close(s.ready)
			s.log.Info("ready")
			s.watcher.Run(running)
		}
	})
	background.Go(func() { s.recorder.WatchLeaders(ctx, s.hasJoined, s.hasLeaders) })
	if s.certs != nil {
		background.Go(func() { s.certs.Run(running) })
	}
	if s.watchesOverload {
		background.Go(func() { s.overload.Run(running) })
	}
	if s.denials != nil {
		background.Go(func() { s.denials.Run(running, s.node.DiskLow, s.removedMembers, s.node.PassedTime, s.log) })
	}
	var redis sync.WaitGroup
	if s.redis != nil {
		redis.Go(func() { s.redis.Serve(ctx) })
	}

	select {
	case err := <-s.fatal:
		stop()
		s.http.Close()
		s.limiter.Close()
		return errors.Join(err, closeWithin(closeTimeout, s.node.Close))
	case <-ctx.Done():
	}
	redis.Wait()
	return s.shutdown()
}

// RunWith is like Run, but also runs a service that needs the node. The service starts once the node is ready,
// or can decide takes in an outage. It stops first.
func (s *Server) RunWith(ctx context.Context, service func(context.Context) error) error {
	nodeCtx, stopNode := context.WithCancel(context.Background())
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return s.Run(nodeCtx) })
	group.Go(func() error {
		defer stopNode()
		if poll.Until(ctx, readyPollInterval, s.node.CatalogUsable) != nil {
			return nil
		}
		select {
		case <-s.ready:
		case <-time.After(shardsTimeout):
		case <-ctx.Done():
			return nil
		}
		return service(ctx)
	})
	return group.Wait()
}

// Abort makes Run stop at once and return err. Only the first call has an effect.
func (s *Server) Abort(err error) {
	select {
	case s.fatal <- err:
	default:
	}
}

// shutdown stops the node cleanly. The API still answers while leadership is transferred.
func (s *Server) shutdown() error {
	ctx, cancel := context.WithTimeout(context.Background(), returnLeasesTimeout)
	s.limiter.StopSpending(ctx)
	cancel()
	s.log.Info("stopping; transferring leadership")
	drainCtx, cancel := context.WithTimeout(context.Background(), drainTimeout)
	if err := s.node.TransferLeadership(drainCtx); err != nil {
		s.log.Info("could not transfer leadership of all shards; the other nodes will elect new leaders", "error", err)
	}
	cancel()
	s.feed.Close() // ends the event streams, which would block Shutdown
	finishCtx, cancel := context.WithTimeout(context.Background(), finishTimeout)
	defer cancel()
	if err := s.http.Shutdown(finishCtx); err != nil {
		s.log.Warn("closed requests that took too long", "error", err)
		s.http.Close()
	}
	s.limiter.Close()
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

// awaitReady waits until all the checks of /readyz pass.
func (s *Server) awaitReady(ctx context.Context) error {
	fails := func(c api.ReadinessCheck) bool { return !c.OK }
	return poll.Until(ctx, readyPollInterval, func() bool {
		return !slices.ContainsFunc(s.node.ReadinessChecks(), fails)
	})
}

func (s *Server) hasJoined() bool { return s.node.Groups().Count() > 0 }

// hasLeaders reports whether this node knows a leader for every shard. Takes don't need the catalog's leader.
func (s *Server) hasLeaders() bool {
	groups := s.node.Groups()
	count := groups.Count() // 0 until the node has joined a cluster
	for shard := uint32(1); shard < count; shard++ {
		if !groups.Leader(shard).Known {
			return false
		}
	}
	return count > 0
}

func (s *Server) removedMembers() []string { return s.node.CatalogView().RemovedMembers }

// restoredAt returns the time of the last restore that a policy's history still has, rounded down to seconds.
func (s *Server) restoredAt() (last time.Time) {
	catalog := s.node.CatalogView()
	if catalog.LastRestoreID == 0 {
		return last
	}
	for _, p := range catalog.Policies() {
		for _, r := range p.Revisions() {
			if r.Change != api.PolicyRestored {
				continue
			}
			if at, _ := time.Parse(time.RFC3339, r.At); at.After(last) {
				last = at
			}
		}
	}
	return last
}

// publish passes an event to the parts that need it.
func (s *Server) publish(e api.Event) {
	s.feed.Add(e)
	s.audit.Event(e)
	if e.Type == api.EventPolicy && e.Change == api.PolicyDeleted {
		s.recorder.ForgetPolicy(e.Policy)
	}
}

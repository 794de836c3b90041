package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/process"
)

// distantStore is a value of -stores for the distance measurement.
type distantStore struct {
	name
	find   func(*run, context.Context) (program string, _ error)
	source func(context.Context) (dir string, _ error) // of its clients; nil for Redis

	program string // from find
}

var distantStores = []distantStore{
	{name: "rlstore", find: (*run).findTree, source: func(context.Context) (string, error) { return os.Getwd() }},
	{name: "release", find: (*run).findRelease, source: releaseSource},
	{name: "redis", find: findRedis},
}

func (s distantStore) isRedis() bool { return s.source == nil }

// distantCluster is three nodes. Callers and other nodes reach a node only through its relays.
type distantCluster interface {
	// start starts the nodes, and relays that last until ctx ends. launcher goes before each node's command.
	start(ctx context.Context, roundTrip time.Duration, launcher []string) error
	// close kills the nodes, even after start has failed.
	close()
	nodes() process.Cluster
	doors() []doors
	leader(ctx context.Context) (node int, _ error)
}

// doors has the addresses of a node's relays for callers.
type doors struct{ http, redis, grpc string }

// clusterKey is the same for loads that share a cluster.
type clusterKey struct {
	store name
	envoy bool
}

func (l distanceLoad) cluster() clusterKey { return clusterKey{l.store.name, l.envoy} }

// startClusters starts the clusters that the loads need. Close them even if it fails.
func (r *run) startClusters(
	ctx context.Context, s scenario, loads []distanceLoad,
) (map[clusterKey]distantCluster, error) {
	launcher, err := s.launcher()
	if err != nil {
		return nil, err
	}
	clusters := map[clusterKey]distantCluster{}
	for _, l := range loads {
		if clusters[l.cluster()] != nil {
			continue
		}
		dir, err := r.newDir(l.store.String())
		if err != nil {
			return clusters, err
		}
		if l.store.isRedis() {
			clusters[l.cluster()] = &distantRedis{servers: newNodes(l.store.program, dir)}
		} else {
			clusters[l.cluster()] = newDistantRlstore(l.store.program, dir, l.envoy, "--shards=1")
		}
	}
	var starts errgroup.Group
	for _, c := range clusters {
		starts.Go(func() error { return withLogs(c.start(ctx, s.roundTrip, launcher), c.nodes()) })
	}
	return clusters, starts.Wait()
}

// withLogs adds the end of each node's log to an error, because the files are about to be removed.
func withLogs(err error, nodes process.Cluster) error {
	if err == nil {
		return nil
	}
	for _, n := range nodes {
		err = fmt.Errorf("%w\nthe log of %s ends with:\n%s", err, n.ID, n.Log.Tail(0, 3))
	}
	return err
}

// launchWith puts words before the command of a node.
func launchWith(n *process.Node, launcher []string) {
	command := slices.Concat(launcher, []string{n.Bin}, n.Args)
	n.Bin, n.Args = command[0], command[1:]
}

// distantRlstore is three nodes of rlstore.
type distantRlstore struct {
	rlstoreTrio
	envoy  bool // the nodes run rlstore ratelimit, so that they serve Envoy themselves
	relays []doors
}

func newDistantRlstore(program, root string, envoy bool, flags ...string) *distantRlstore {
	s := &distantRlstore{envoy: envoy}
	for i := range 3 {
		s.cluster = append(s.cluster, process.NewNode(program, root, fmt.Sprint("n", i+1), flags...))
	}
	return s
}

func (s *distantRlstore) start(ctx context.Context, roundTrip time.Duration, launcher []string) error {
	var errs error
	far := func(target string) string {
		addr, err := relay(ctx, target, roundTrip)
		errs = errors.Join(errs, err)
		return addr
	}
	var join []string
	for _, n := range s.cluster {
		redis, grpc := process.FreeAddr(), process.FreeAddr()
		raft, d := far(n.Raft), doors{http: far(n.HTTP), redis: far(redis), grpc: far(grpc)}
		join, s.relays = append(join, raft), append(s.relays, d)
		n.Args = append(n.Args, "--raft-advertise="+raft, "--http-advertise="+d.http, "--redis-addr="+redis)
		if s.envoy {
			env, err := configureEnvoy(n.Dir+"-envoy", grpc)
			errs = errors.Join(errs, err)
			n.Args[0], n.Env = "ratelimit", env
		}
	}
	if errs != nil {
		return errs
	}
	for _, n := range s.cluster {
		n.Args = append(n.Args, "--bootstrap-expect=3", "--join="+strings.Join(join, ","))
		launchWith(n, launcher)
	}
	if err := s.rlstoreTrio.start(ctx); err != nil {
		return err
	}
	limit := api.Limit{Rate: perSecond, Per: api.Duration(time.Second)}
	_, err := s.admin.PutPolicy(ctx, api.Policy{Name: mainPolicy, Limits: []api.Limit{limit}})
	return err
}

func (s *distantRlstore) doors() []doors { return s.relays }

func (s *distantRlstore) leader(ctx context.Context) (int, error) {
	leaderOf, err := s.leaders(ctx)
	if err != nil {
		return 0, err
	}
	return leaderOf("any key"), nil
}

// distantRedis is a primary, which is the first node, and two replicas. All have appendfsync always.
type distantRedis struct {
	servers process.Cluster
	primary string // the address of its relay
}

func (s *distantRedis) start(ctx context.Context, roundTrip time.Duration, launcher []string) (err error) {
	addrs := []string{process.FreeAddr(), process.FreeAddr(), process.FreeAddr()}
	s.primary, err = relay(ctx, addrs[0], roundTrip)
	if err != nil {
		return err
	}
	for i, n := range s.servers {
		n.Args = append(redisArgs(portOf(addrs[i]), n.Dir), fsyncAlways...)
		if i > 0 {
			n.Args = append(n.Args, "--replicaof", "127.0.0.1", portOf(s.primary))
		}
		launchWith(n, launcher)
		if err := errors.Join(os.MkdirAll(n.Dir, 0o700), n.Start()); err != nil {
			return err
		}
		if err := eventually(ctx, "Redis", func() bool { return listens(addrs[i]) }); err != nil {
			return err
		}
	}
	for _, addr := range addrs[1:] {
		if err := awaitAppending(ctx, addr); err != nil {
			return err
		}
	}
	primary := &redisStore{addr: addrs[0]}
	defer primary.Close()
	return primary.awaitReplicas(ctx, len(addrs)-1)
}

// awaitAppending waits until a replica syncs each write. It doesn't while it rewrites its file after the first copy.
func awaitAppending(ctx context.Context, addr string) error {
	replica := redis.NewClient(&redis.Options{Addr: addr})
	defer replica.Close()
	wanted := []string{"master_link_status:up", "aof_enabled:1", "aof_rewrite_in_progress:0", "aof_rewrite_scheduled:0"}
	return eventually(ctx, "a replica's file", func() bool {
		info := replica.Info(ctx).Val()
		return !slices.ContainsFunc(wanted, func(line string) bool { return !strings.Contains(info, line) })
	})
}

func (s *distantRedis) close()                              { s.servers.Kill() }
func (s *distantRedis) nodes() process.Cluster              { return s.servers }
func (s *distantRedis) doors() []doors                      { return []doors{{redis: s.primary}} }
func (s *distantRedis) leader(context.Context) (int, error) { return 0, nil }

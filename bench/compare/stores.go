package main

import (
	"context"
	"os"
	"syscall"

	"github.com/rlstore/rlstore/cluster-test/process"
)

// store is a value of -stores for loads, crowd and overload.
type store struct {
	name
	isRelease, isPlain bool     // plain is without TLS and a secret
	flags              []string // for each server
	mode               string   // of rlstore's policies
	isRedis, increx    bool
	replicas           int // of Redis

	program, goClients string // from [run.chooseStores]
}

var stores = []store{
	{name: "rlstore"},
	{name: "release", isRelease: true},
	{name: "no-tls", isPlain: true},
	{name: "leased", mode: "leased"},
	{name: "soft", mode: "soft"},
	{name: "fsync-interval", flags: []string{"--fsync-interval=100ms"}},
	{name: "three-shards", flags: []string{"--shards=3"}},
	{name: "lua", isRedis: true, replicas: 2, flags: fsyncAlways},
	{name: "increx", isRedis: true, replicas: 2, flags: fsyncAlways, increx: true},
	{name: "lua-memory", isRedis: true},
	{name: "increx-memory", isRedis: true, increx: true},
}

var treeAndRelease = stores[:2]

// chooseStores returns the candidates that a list names, and builds their programs.
func (r *run) chooseStores(ctx context.Context, list string, candidates []store) ([]store, error) {
	chosen, err := choose("-stores", list, candidates)
	for i := 0; i < len(chosen) && err == nil; i++ {
		switch s := &chosen[i]; {
		case s.isRedis:
			err = checkRedis(ctx)
		case s.isRelease:
			if s.program, err = r.findRelease(ctx); err == nil {
				s.goClients, err = buildInRelease(ctx, goClientsPackage)
			}
		default:
			s.program = r.rlstore
			s.goClients, err = build(ctx, ".", goClientsPackage)
		}
	}
	syscall.Sync() // or the first measurement would wait for the disk to write these programs
	return chosen, err
}

// servers is a running store. [lab.stop] ends it.
type servers struct {
	store
	security
	redis *redisStore // the primary, or the Redis port of a leader

	// Only for rlstore.
	trio           *rlstoreTrio
	url, pprofAddr string // of that leader
}

func (r *run) startStore(ctx context.Context, kind store) (s *servers, err error) {
	s = &servers{store: kind}
	if !s.isPlain {
		if s.security, err = r.newSecurity(ctx); err != nil {
			return nil, err
		}
	}
	if !s.isRedis {
		return s, r.startRlstore(ctx, s)
	}
	if s.redis, err = r.startRedis(ctx, s.replicas, s.security, s.flags...); err == nil {
		s.redis.increx = s.increx
	}
	return s, err
}

// newDataDir creates a directory for the ith server of a store, on its volume if there are any.
func (r *run) newDataDir(i int) (string, error) {
	if r.volumes == nil {
		return r.newDir("data")
	}
	return os.MkdirTemp(r.volumes[i].dir, "data-")
}

// relay returns an address that leads to target with the delay of -round-trip, until ctx ends.
func (r *run) relay(ctx context.Context, target string) (string, error) {
	if r.roundTrip == 0 {
		return target, nil
	}
	link := &process.Link{RoundTrip: r.roundTrip, NewTimer: newExactTimer}
	return link.Forward(ctx, target)
}

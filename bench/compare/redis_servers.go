package main

import (
	"context"
	"errors"
	"net"
	"regexp"
	"slices"
	"strconv"

	"github.com/redis/go-redis/v9"

	"github.com/rlstore/rlstore/cluster-test/process"
)

// startRedis starts a primary and its replicas, and loads the script. With replicas, each take waits for one of them.
func (r *run) startRedis(ctx context.Context, replicas int, sec security, flags ...string) (*redisStore, error) {
	s := &redisStore{security: sec, replicated: replicas > 0}
	for i := range 1 + replicas {
		dir, err := r.newDataDir(i)
		if err != nil {
			return nil, err
		}
		addr := process.FreeAddr()
		args := slices.Concat(redisArgs(portOf(addr), dir), flags, sec.redisFlags)
		if sec.tls != nil {
			args = append(args, "--port", "0", "--tls-port", portOf(addr))
		}
		if i > 0 {
			args = append(args, "--replicaof", "127.0.0.1", portOf(s.addr))
		} else if s.addr, err = r.relay(ctx, addr); err != nil {
			return nil, err
		}
		if err := r.start(redisServer(), args...); err != nil {
			return nil, err
		}
		if err := awaitRedis(ctx, addr, sec); err != nil {
			return nil, err
		}
	}
	c, err := s.conn()
	if err != nil {
		return nil, err
	}
	c.command("SCRIPT", "LOAD", bucketScript)
	s.sha, err = c.flush().bulk()
	s.free(c)
	return s, errors.Join(err, s.awaitReplicas(ctx, replicas))
}

// awaitRedis waits until a server is at rest. A replica syncs no write while it rewrites its file after the first copy.
func awaitRedis(ctx context.Context, addr string, sec security) error {
	server := redis.NewClient(&redis.Options{Addr: addr, TLSConfig: sec.tls, Password: sec.token})
	defer server.Close()
	busy := regexp.MustCompile(`^$|master_link_status:down|aof_rewrite_(in_progress|scheduled):1`)
	return eventually(ctx, "Redis", func() bool { return listens(addr) && !busy.MatchString(server.Info(ctx).Val()) })
}

// awaitReplicas waits until n replicas have caught up.
func (s *redisStore) awaitReplicas(ctx context.Context, n int) error {
	c, err := s.conn()
	if err != nil {
		return err
	}
	defer s.free(c)
	return eventually(ctx, "the replicas", func() bool {
		c.command("INCR", "probe")
		c.command("WAIT", strconv.Itoa(n), "100")
		_, _ = c.flush().number(':') // the error is sticky
		caughtUp, err := c.number(':')
		return err == nil && caughtUp == n
	})
}

// redisArgs returns the arguments of a server that keeps its data in memory.
func redisArgs(port, dir string) []string {
	return []string{"--port", port, "--bind", "127.0.0.1", "--dir", dir, "--save", "", "--repl-diskless-sync-delay", "0"}
}

func portOf(addr string) string {
	_, port, _ := net.SplitHostPort(addr)
	return port
}

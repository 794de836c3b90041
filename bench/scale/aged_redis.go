package main

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/redis/go-redis/v9"

	"github.com/rlstore/rlstore/cluster-test/process"
)

// measureRedis reports Redis's start from an RDB file: with a key for each bucket, and then also for each row of usage.
func (a aged) measureRedis(ctx context.Context) error {
	program, err := exec.LookPath(cmp.Or(os.Getenv("REDIS_SERVER"), "redis-server"))
	if err != nil {
		fmt.Printf("  Redis was not measured: %v; set REDIS_SERVER\n", err)
		return nil
	}
	dir, err := os.MkdirTemp(*parent, "rlstore-scale-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	r := &redisServer{program: program, dir: dir, addr: process.FreeAddr()}
	r.client = redis.NewClient(&redis.Options{Addr: r.addr, ReadTimeout: agedTimeout, MaxRetries: -1})
	defer r.client.Close()
	if _, err := r.start(); err != nil {
		return err
	}
	defer func() { r.proc.Kill() }()
	if err := r.proc.WaitFor(ctx, agedTimeout, r.ready); err != nil {
		return err
	}
	rowKey := func(i int) string { return fmt.Sprint(customerKey(i/agedDays), ":", i%agedDays) }
	err = cmp.Or(r.add(ctx, a.customers, customerKey), r.add(ctx, a.addresses, addressKey))
	if err == nil {
		err = r.measure(ctx)
	}
	if err == nil {
		err = r.add(ctx, a.customers*agedDays, rowKey)
	}
	if err != nil {
		return err
	}
	return r.measure(ctx)
}

type redisServer struct {
	program, dir, addr string

	proc   *process.Process
	client *redis.Client
	keys   int64
}

func (r *redisServer) start() (_ *process.Process, err error) {
	host, port, _ := net.SplitHostPort(r.addr)
	cmd := exec.Command(r.program, "--bind", host, "--port", port, "--dir", r.dir, "--save", "")
	r.proc, err = process.Start(cmd, filepath.Join(r.dir, "log"))
	return r.proc, err
}

// ready returns nil once Redis has loaded all keys.
func (r *redisServer) ready(ctx context.Context) error {
	if process.IsFree(r.addr) { // the client would pause after a failed connection
		return fmt.Errorf("nothing listens on %s", r.addr)
	}
	keys, err := r.client.DBSize(ctx).Result()
	if err == nil && keys != r.keys {
		return fmt.Errorf("it has %d of %d keys", keys, r.keys)
	}
	return err
}

// add adds n counters that expire, which is the least that a limiter stores.
func (r *redisServer) add(ctx context.Context, n int, keyOf func(int) string) error {
	r.keys += int64(n)
	for first := 0; first < n; first += batch {
		pipe := r.client.Pipeline()
		for i := first; i < min(first+batch, n); i++ {
			pipe.Set(ctx, keyOf(i), 1+i%500, day)
		}
		if _, err := pipe.Exec(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (r *redisServer) measure(ctx context.Context) error {
	if err := r.client.Save(ctx).Err(); err != nil {
		return err
	}
	r.proc.Kill()
	return measureStarts(ctx, fmt.Sprintf("start of Redis, %d keys", r.keys), r.start, r.ready)
}

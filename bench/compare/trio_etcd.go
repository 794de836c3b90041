package main

import (
	"context"
	"errors"
	"os"
	"strings"
	"time"

	"github.com/rlstore/rlstore/cluster-test/process"
)

// etcdTrio is three members of etcd with default settings, used through their HTTP gateways.
//
// etcd has no counters, so a take is one put, and the key's version is its count. That favors etcd: a real limiter
// also needs a read.
//
// It is no snapshotter, because its Raft snapshots don't write the keys, which are in a database file anyway.
type etcdTrio struct{ cluster process.Cluster }

func newEtcdTrio(program, root string) trio {
	c := newNodes(program, root)
	var members []string
	for _, n := range c {
		n.HTTP, n.Raft = process.FreeAddr(), process.FreeAddr()
		members = append(members, n.ID+"=http://"+n.Raft)
	}
	for _, n := range c {
		n.Args = []string{
			"--name", n.ID, "--data-dir", n.Dir, "--initial-cluster", strings.Join(members, ","),
			"--listen-client-urls", n.URL(), "--advertise-client-urls", n.URL(),
			"--listen-peer-urls", "http://" + n.Raft, "--initial-advertise-peer-urls", "http://" + n.Raft,
		}
	}
	return etcdTrio{c}
}

func (s etcdTrio) nodes() process.Cluster { return s.cluster }

func (s etcdTrio) start(ctx context.Context) error {
	for _, n := range s.cluster {
		if err := errors.Join(os.MkdirAll(n.Dir, 0o700), n.Start()); err != nil {
			return err
		}
	}
	for node := range s.cluster {
		if err := s.waitReady(ctx, node); err != nil {
			return err
		}
	}
	return nil
}

func (s etcdTrio) waitReady(ctx context.Context, node int) error {
	return s.cluster[node].Proc.WaitFor(ctx, readyTimeout, func(ctx context.Context) error {
		_, err := s.count(ctx, node, "ready")
		return err
	})
}

func (s etcdTrio) close() { s.cluster.Kill() }

func (s etcdTrio) leaders(ctx context.Context) (func(string) int, error) {
	for node, n := range s.cluster {
		var status struct {
			Header struct {
				MemberID string `json:"member_id"`
			}
			Leader string
		}
		if err := post(ctx, n, "/v3/maintenance/status", struct{}{}, &status); err != nil {
			return nil, err
		}
		if status.Leader == status.Header.MemberID {
			return func(string) int { return node }, nil
		}
	}
	return nil, errors.New("etcd has no leader")
}

// shutDown relies on etcd, which transfers leadership when it gets SIGTERM.
func (s etcdTrio) shutDown(ctx context.Context, node int) error {
	return terminate(ctx, s.cluster[node])
}

func (s etcdTrio) revive(ctx context.Context, node int) error {
	if err := s.cluster[node].Start(); err != nil {
		return err
	}
	return s.waitReady(ctx, node)
}

type etcdKey struct {
	Key []byte `json:"key"`
}

// etcdAttempt is how long a caller waits for one member. If a request is lost with the leader, etcd itself only
// gives up after 7 seconds. With half this time, the retries can overload etcd.
const etcdAttempt = 500 * time.Millisecond

// take tries one member after the other. It only puts a key that is new, so a retry can't count twice.
func (s etcdTrio) take(ctx context.Context, node int, key string) error {
	type object = map[string]any
	putIfNew := object{
		"compare": []object{{"key": []byte(key), "target": "VERSION", "result": "EQUAL", "version": 0}},
		"success": []object{{"request_put": etcdKey{[]byte(key)}}},
	}
	return retry(ctx, func() error {
		attempt, cancel := context.WithTimeout(ctx, etcdAttempt)
		defer cancel()
		member := s.cluster[node%len(s.cluster)]
		node++
		return post(attempt, member, "/v3/kv/txn", putIfNew, nil)
	})
}

func (s etcdTrio) count(ctx context.Context, node int, key string) (int64, error) {
	var found struct {
		KVs []struct {
			Version int64 `json:",string"`
		}
	}
	err := post(ctx, s.cluster[node], "/v3/kv/range", etcdKey{[]byte(key)}, &found)
	if err != nil || len(found.KVs) == 0 {
		return 0, err
	}
	return found.KVs[0].Version, nil
}

package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/process"
)

// etcd measures the leader of three members.
func (r *run) etcd(ctx context.Context) error {
	const members = 3
	var addrs [2 * members]string
	for i := range addrs {
		addrs[i] = process.FreeAddr()
	}
	var peers []string
	for i := range members {
		peers = append(peers, fmt.Sprintf("m%d=http://%s", i, addrs[members+i]))
	}
	for i := range members {
		dir, err := r.newDir("etcd")
		if err != nil {
			return err
		}
		client, peer := "http://"+addrs[i], "http://"+addrs[members+i]
		if err := r.start("etcd", "--name", fmt.Sprintf("m%d", i), "--data-dir", dir,
			"--listen-client-urls", client, "--advertise-client-urls", client,
			"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
			"--initial-cluster", strings.Join(peers, ",")); err != nil {
			return err
		}
	}
	var leader *etcdStore
	if err := eventually(ctx, "etcd", func() bool {
		for _, addr := range addrs[:members] {
			s := newEtcd("http://" + addr)
			if s.leads(ctx) {
				leader = s
				return true
			}
			s.Close()
		}
		return false
	}); err != nil {
		return err
	}
	defer leader.Close()
	if err := r.drive(ctx, "etcd 1", leader, r.load(1, 1)); err != nil {
		return err
	}
	return r.drive(ctx, "etcd 64", leader, r.load(callers, 1))
}

// etcdStore makes takes with etcd. Each take is a transaction that replaces the bucket if nobody else has changed it. To
// be as fast as possible, it remembers what it wrote, so it rarely has to read first.
type etcdStore struct {
	url  string
	http *http.Client

	mu    sync.Mutex
	known map[string]etcdBucket
}

type etcdBucket struct {
	revision int64 // 0: there is none
	tokens   float64
	at       int64 // ms
}

func newEtcd(url string) *etcdStore {
	var p http.Protocols
	p.SetUnencryptedHTTP2(true)
	return &etcdStore{url: url, http: &http.Client{Transport: &http.Transport{Protocols: &p}}, known: map[string]etcdBucket{}}
}

func (s *etcdStore) Close() { s.http.CloseIdleConnections() }

// Take implements [load.Store].
func (s *etcdStore) Take(ctx context.Context, _, key string, cost int64, _ ...client.TakeOption) (client.Decision, error) {
	for {
		s.mu.Lock()
		was, ok := s.known[key]
		s.mu.Unlock()
		now := time.Now().UnixMilli()
		if !ok {
			was = etcdBucket{tokens: burst, at: now}
		}
		is := etcdBucket{tokens: min(burst, was.tokens+float64(now-was.at)*perMinute/60_000), at: now}
		allowed := is.tokens >= float64(cost)
		if allowed {
			is.tokens -= float64(cost)
		}
		answer, err := s.call(ctx, "/etcdserverpb.KV/Txn", swap(key, was.revision, is.bytes()))
		if err != nil {
			return client.Decision{}, fmt.Errorf("%w: %w", client.ErrOutcomeUnknown, err)
		}
		is, swapped, err := parseSwap(answer, is)
		if err != nil {
			return client.Decision{}, err
		}
		s.mu.Lock()
		if is.revision >= s.known[key].revision {
			s.known[key] = is
		}
		s.mu.Unlock()
		if swapped {
			return client.Decision{Allowed: allowed, State: client.State{Remaining: int64(is.tokens), Limit: burst}}, nil
		}
	}
}

// TakeBatch implements [load.Store].
func (s *etcdStore) TakeBatch(context.Context, []client.Request, ...client.BatchOption) ([]client.BatchResult, error) {
	return nil, errors.ErrUnsupported
}

func (b etcdBucket) bytes() []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(b.tokens)), uint64(b.at))
}

// leads reports whether this member is the leader.
func (s *etcdStore) leads(ctx context.Context) bool {
	answer, err := s.call(ctx, "/etcdserverpb.Maintenance/Status", nil)
	member, leader := numberField(answer, 1, 2), numberField(answer, 4)
	return err == nil && leader != 0 && leader == member
}

// call makes a gRPC call.
func (s *etcdStore) call(ctx context.Context, method string, message []byte) ([]byte, error) {
	frame := make([]byte, 5, 5+len(message))
	binary.BigEndian.PutUint32(frame[1:], uint32(len(message)))
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, s.url+method, bytes.NewReader(append(frame, message...)))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", "application/grpc")
	req.Header.Set("TE", "trailers")
	res, err := s.http.Do(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	answer, err := io.ReadAll(res.Body)
	if err != nil {
		return nil, err
	}
	for _, h := range []http.Header{res.Header, res.Trailer} {
		if code := h.Get("Grpc-Status"); code != "" && code != "0" {
			return nil, fmt.Errorf("etcd: status %s: %s", code, h.Get("Grpc-Message"))
		}
	}
	if len(answer) < 5 {
		return nil, fmt.Errorf("etcd: %s, %d bytes", res.Status, len(answer))
	}
	return answer[5:], nil
}

// swap encodes a TxnRequest: if key has this revision, put value; otherwise, get it.
func swap(key string, revision int64, value []byte) []byte {
	compare := number(nil, 2, 2) // target: its modification; the result is EQUAL, 0
	compare = text(compare, 3, []byte(key))
	compare = number(compare, 6, uint64(revision))
	put := text(text(nil, 1, []byte(key)), 2, value)
	get := text(nil, 1, []byte(key))
	txn := text(nil, 1, compare)
	txn = text(txn, 2, text(nil, 2, put))
	return text(txn, 3, text(nil, 1, get))
}

// parseSwap reads a TxnResponse, and returns the bucket that etcd has now. sent is the one in the request.
func parseSwap(response []byte, sent etcdBucket) (stored etcdBucket, swapped bool, err error) {
	if numberField(response, 2) == 1 { // succeeded
		sent.revision = int64(numberField(response, 1, 3)) // header.revision
		return sent, true, nil
	}
	kv := field(response, 3, 1, 2) // responses.response_range.kvs
	value := field(kv, 5)
	if len(value) != 16 {
		return stored, false, fmt.Errorf("etcd: a bucket of %d bytes", len(value))
	}
	return etcdBucket{
		revision: int64(numberField(kv, 3)),
		tokens:   float64(binary.BigEndian.Uint64(value)),
		at:       int64(binary.BigEndian.Uint64(value[8:])),
	}, false, nil
}

// number and text append a field to a message.
func number(b []byte, n protowire.Number, v uint64) []byte {
	return protowire.AppendVarint(protowire.AppendTag(b, n, protowire.VarintType), v)
}

func text(b []byte, n protowire.Number, v []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(b, n, protowire.BytesType), v)
}

// field follows a path of field numbers through nested messages. It returns the encoded value, or nil if there is none.
func field(message []byte, path ...protowire.Number) []byte {
	for {
		n, kind, size := protowire.ConsumeField(message)
		if size < 0 {
			return nil
		}
		value := message[protowire.SizeTag(n):size]
		if kind == protowire.BytesType {
			value, _ = protowire.ConsumeBytes(value)
		}
		switch {
		case n != path[0]:
			message = message[size:]
		case len(path) > 1:
			message, path = value, path[1:]
		default:
			return value
		}
	}
}

// numberField is like field, for a number. A missing one is 0.
func numberField(message []byte, path ...protowire.Number) uint64 {
	v, _ := protowire.ConsumeVarint(field(message, path...))
	return v
}

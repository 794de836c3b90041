//go:build check

package clustertest

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// All batches are sent to one shard and get stuck. When they are retried, it has become four.
func TestARetryThatCrossesASplitIsChargedOnce(t *testing.T) {
	t.Parallel()
	c := startCluster(t, func(n *node) { n.Args = append(n.Args, "--shards=1") })
	n, spread := c.nodes[0], keysAcross(4)
	reversed := slices.Clone(spread)
	slices.Reverse(reversed)
	tagged := []string{"{" + spread[3] + "}a", "{" + spread[3] + "}b"}
	var batches []*stuckBatch
	for _, loss := range []process.Loss{process.LoseReply, process.LoseRequest} {
		for _, asJSON := range []bool{false, true} {
			for _, b := range []stuckBatch{
				{name: "the first key stays", keys: spread},
				{name: "the first key leaves", keys: reversed},
				{name: "all keys leave", keys: tagged},
				{name: "known pool", keys: spread, pool: true, knowsPolicy: true},
				{name: "unknown pool", keys: reversed, pool: true},
				{name: "unknown pool, one key", keys: spread[:1], pool: true},
				{name: "atomic, with a tag", keys: tagged, atomic: true},
				{name: "atomic, unknown pool", keys: spread, atomic: true, pool: true},
				{name: "atomic, the first key stays", keys: spread, atomic: true, refused: loss == process.LoseRequest},
				{name: "atomic, the first key leaves", keys: reversed, atomic: true, refused: loss == process.LoseRequest},
			} {
				b.name = fmt.Sprintf("lost %s/JSON=%t/%s", loss, asJSON, b.name)
				b.policy, b.loss, b.asJSON = fmt.Sprint("p", len(batches)), loss, asJSON
				n.putHundred(t, b.policy, b.pool)
				batches = append(batches, &b)
			}
		}
	}
	for _, b := range batches {
		b.start(t, n)
	}
	for _, b := range batches {
		testutil.Eventually(t, "the batch is stuck", b.proxy.HasLost)
	}
	n.beginSplit(t, 4)
	c.waitAtRest(t, 4)
	c.waitBalanced(t) // so that some retries have to go to another node
	for _, b := range batches {
		b.proxy.Heal()
	}
	for _, b := range batches {
		t.Run(b.name, func(t *testing.T) {
			err, left := <-b.done, int64(99)
			switch {
			case b.refused:
				testutil.Contains(t, "the error", fmt.Sprint(err), "must stay within one shard")
				left = 100
			case b.pool && !b.knowsPolicy && !b.asJSON && errors.Is(err, client.ErrOutcomeUnknown):
				// A redirect has told the client of the pool. If an edit had just added it, a retry could be charged again.
			case err != nil:
				t.Error(err)
			}
			testutil.Eventually(t, "a late copy of the first attempt is answered", func() bool {
				return b.proxy.Resend() < http.StatusInternalServerError
			})
			for _, key := range b.keys {
				n.wantLeft(t, b.policy, key, left)
			}
		})
	}

	t.Run("a new client mixes a pool that it doesn't know with other keys", func(t *testing.T) {
		n.putHundred(t, "plain", false)
		n.putHundred(t, "pooled", true)
		for _, key := range spread {
			for _, order := range [][2]string{{"plain", "pooled"}, {"pooled", "plain"}} {
				takes := []client.Request{{Policy: order[0], Key: key}, {Policy: order[1], Key: key}}
				testutil.Must(t, allAllowed(c.client(t).TakeBatch(t.Context(), takes)))
			}
			n.wantLeft(t, "plain", key, 98)
			n.wantLeft(t, "pooled", key, 98)
		}
	})
}

// putHundred stores a policy that gives each key 100 tokens.
func (n *node) putHundred(t *testing.T, name string, withPool bool) {
	t.Helper()
	p := api.Policy{Name: name, Limits: oneBucket(1, year, 100)}
	if withPool {
		p.Pool = []api.Limit{{Name: "pool", Rate: 1, Per: api.Duration(year), Burst: 1e6}}
	}
	n.putPolicy(t, p)
}

// stuckBatch takes a token from each of its keys, through a proxy that loses the first attempt.
type stuckBatch struct {
	name, policy string
	keys         []string
	atomic, pool bool
	knowsPolicy  bool // the Go client has used it before
	asJSON       bool // with request ids, instead of the Go client's numbers
	refused      bool // it is atomic, and arrives only after its keys have parted
	loss         process.Loss

	proxy *process.LossyProxy
	done  chan error
}

func (b *stuckBatch) start(t *testing.T, n *node) {
	b.proxy, b.done = process.StartLossyProxy(b.loss), make(chan error, 1)
	t.Cleanup(func() { b.proxy.Heal(); b.proxy.Close() })
	proxyURL, err := url.Parse(b.proxy.URL)
	testutil.Must(t, err)
	var via atomic.Pointer[url.URL] // if nil, requests go straight to the node
	via.Store(proxyURL)
	viaProxy := &http.Client{Transport: &http.Transport{
		Proxy: func(*http.Request) (*url.URL, error) { return via.Load(), nil }, DisableKeepAlives: true,
	}}
	if b.asJSON {
		batch, first := jsonBatch(b.policy, b.keys), n.api()
		batch.Atomic, first.Client = b.atomic, viaProxy
		go func() {
			for !b.proxy.HasLost() && t.Context().Err() == nil {
				_ = first.Call(t.Context(), "POST", "/v1/take/batch", batch, nil)
			}
			b.done <- retry(func() error { return n.takeAll(batch) })
		}()
		return
	}
	cl := process.NewClient(t, []string{n.URL()}, client.WithHTTPClient(viaProxy), client.WithTimeout(waitTimeout))
	if b.knowsPolicy {
		via.Store(nil)
		_, err := cl.Peek(t.Context(), b.policy, b.keys[0])
		testutil.Must(t, err)
		via.Store(proxyURL)
	}
	var opts []client.BatchOption
	if b.atomic {
		opts = append(opts, client.Atomic())
	}
	go func() { b.done <- allAllowed(cl.TakeBatch(t.Context(), clientBatch(b.policy, b.keys), opts...)) }()
}

// keysAcross returns a key in each of n equal ranges of slots, in their order.
func keysAcross(n int) []string {
	keys := make([]string, n)
	for i := 0; slices.Contains(keys, ""); i++ {
		key := fmt.Sprint("k", i)
		keys[int(api.Slot(key))*n/api.Slots] = key
	}
	return keys
}

func clientBatch(policy string, keys []string) (takes []client.Request) {
	for _, key := range keys {
		takes = append(takes, client.Request{Policy: policy, Key: key})
	}
	return takes
}

// jsonBatch returns a take with a new request id for each key.
func jsonBatch(policy string, keys []string) (b api.BatchRequest) {
	for _, key := range keys {
		b.Requests = append(b.Requests, api.TakeRequest{Policy: policy, Key: key, RequestID: unique("id")})
	}
	return b
}

var errDenied = errors.New("a take was denied")

func allAllowed(results []client.BatchResult, err error) error {
	for _, r := range results {
		if !r.Allowed {
			return cmp.Or(r.Err, errDenied)
		}
	}
	return err
}

// takeAll sends a batch once, and returns an error unless all its takes are allowed.
func (n *node) takeAll(batch api.BatchRequest) error {
	var reply api.BatchResponse
	err := n.call("POST", "/v1/take/batch", batch, &reply)
	for _, r := range reply.Results {
		if r.Error != nil {
			return r.Error
		} else if !r.Allowed {
			return errDenied
		}
	}
	return err
}

func (n *node) beginSplit(t *testing.T, to int) {
	t.Helper()
	testutil.Must(t, n.callWithRetry("POST", "/v1/cluster/split", api.SplitRequest{To: to}, nil))
}

// waitAtRest waits until all nodes say that there are this many shards, each with a leader and three replicas, that
// every node has its share of them, and that nothing moves.
func (c *cluster) waitAtRest(t *testing.T, shards int) {
	t.Helper()
	for _, n := range c.nodes {
		n.waitForStatus(t, "the cluster is at rest", func(s api.Cluster) bool {
			if s.Moving || len(s.Nodes) != len(c.nodes) || len(s.Shards) != shards+1 {
				time.Sleep(100 * time.Millisecond) // moves take seconds, and each status costs CPU time
				return false
			}
			held := 0
			for _, shard := range s.Shards[1:] {
				if shard.Leader == nil || len(shard.Members) != 3 {
					return false
				}
				for _, m := range shard.Members {
					if m.ID == n.ID && m.Voter && !m.Repairing {
						held++
					}
				}
			}
			return held == 3*shards/len(c.nodes)
		})
	}
}

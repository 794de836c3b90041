//go:build check

package clustertest

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// sendAs sends a binary batch with a token.
func (n *node) sendAs(secret string, b *wire.Batch) ([]byte, error) {
	req, err := http.NewRequest("POST", n.URL()+"/v1/take/batch", bytes.NewReader(wire.AppendBatch(nil, b)))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", api.MediaBatch)
	req.Header.Set("Authorization", "Bearer "+secret)
	resp, err := process.HTTPClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	return io.ReadAll(resp.Body)
}

// A caller makes as many reservations as it can, each for a day. Other callers can still make some.
func TestACallerCannotReserveEverything(t *testing.T) {
	t.Parallel()
	c := startCluster(t, nil)
	n := c.nodes[0]
	p := n.putBucketPolicy(t, unique("greedy"), 1, year, 1_000_000_000)
	token := func(name string) string {
		var created api.CreatedToken
		testutil.Must(t, n.call("POST", "/v1/tokens", api.NewToken{Name: name, Role: api.RoleTake}, &created))
		return created.Secret
	}
	greedy, other := token("greedy"), token("other")
	made := 0
	reserve := func(secret string, count int) (last wire.Result) {
		t.Helper()
		b := new(wire.Batch)
		for range count {
			made++
			id := wire.NewHoldID("k", [14]byte{byte(made), byte(made >> 8), byte(made >> 16)})
			hold := &wire.HoldArgs{ID: id, TTLMS: api.MaxTTL}
			b.Add(wire.Op{Kind: wire.Reserve, PolicyIndex: b.AddPolicy(p.Name), Key: "k", Cost: 1, Hold: hold})
		}
		// On a busy machine, such a large batch can miss its deadline. The ids make it safe to send again.
		testutil.EventuallyOK(t, "the shard decides the batch", func() error {
			body, err := n.sendAs(secret, b)
			testutil.Must(t, err)
			reply, err := wire.DecodeReply(body)
			for more := true; more && err == nil; {
				var res wire.Result
				if more, err = reply.Next(&res); more {
					last = res
				}
			}
			if err != nil {
				t.Fatalf("%.300q: %v", body, err)
			}
			if strings.Contains(last.Detail, "the deadline passed") {
				return fmt.Errorf("the last result is %+v", last)
			}
			return nil
		})
		return last
	}
	const tooMany = 1_000_000
	for made < tooMany && reserve(greedy, api.MaxBatch).Status == wire.StatusHeld {
	}
	if res := reserve(greedy, 1); res.Code != api.TooManyRequests {
		t.Errorf("after %d reservations, the caller gets %+v, want %s", made, res, api.TooManyRequests)
	}
	n.waitForWarning(t, "has used half of its memory")
	if res := reserve(other, api.MaxBatch); res.Status != wire.StatusHeld {
		t.Errorf("another caller gets %+v, want a reservation", res)
	}
}

// Someone invents far more keys than there is memory for.
func TestInventedKeysDoNotExhaustMemory(t *testing.T) {
	t.Parallel()
	c := startCluster(t, nil)
	n, cl := c.nodes[0], c.client(t)
	c.setBucketMemory(t, 1<<20)
	flooded, quiet := c.putTokens(t, 5), c.putTokens(t, 5)
	n.mustTake(t, api.TakeRequest{Policy: flooded.Name, Key: "customer"})

	overflow := 0
	for range 20 {
		var invented []client.Request
		for range 1000 {
			invented = append(invented, client.Request{Policy: flooded.Name, Key: unique("invented"), Cost: 1})
		}
		results, err := cl.TakeBatch(context.Background(), invented)
		testutil.Must(t, err)
		for _, r := range results {
			testutil.Must(t, r.Err)
			if r.Source == api.SourceOverflow {
				overflow++
			}
		}
	}
	t.Run("most new keys share overflow buckets", func(t *testing.T) {
		testutil.Between(t, "takes from overflow buckets", overflow, 10_000, 20_000)
		n.waitForWarning(t, "overflow buckets")
	})
	t.Run("an existing key keeps its bucket", func(t *testing.T) {
		d := n.mustTake(t, api.TakeRequest{Policy: flooded.Name, Key: "customer"})
		testutil.Equal(t, "source", d.Source, api.SourceStore)
		testutil.Equal(t, "tokens left", d.Remaining, 3)
	})
	t.Run("another policy still gets new buckets", func(t *testing.T) {
		d := n.mustTake(t, api.TakeRequest{Policy: quiet.Name, Key: "customer"})
		testutil.Equal(t, "source", d.Source, api.SourceStore)
		testutil.Equal(t, "tokens left", d.Remaining, 4)
	})
	t.Run("no replica exceeds its limit", func(t *testing.T) {
		for _, n := range c.nodes {
			for shard := 1; shard <= shards; shard++ {
				used, limit := n.bucketMemory(t, shard)
				testutil.Between(t, fmt.Sprintf("bytes of shard %d on %s", shard, n.ID), used, 0, limit)
			}
		}
	})
}

// setBucketMemory lowers the memory for buckets, and waits until each shard has its share.
func (c *cluster) setBucketMemory(t *testing.T, size api.Bytes) {
	t.Helper()
	n := c.nodes[0]
	var settings api.Settings
	testutil.Must(t, n.callWithRetry("GET", "/v1/cluster/settings", nil, &settings))
	if settings.BucketMemory < api.MinBucketMemory {
		t.Fatalf("a new cluster has %s of bucket memory, want at least %v", settings.BucketMemory, api.MinBucketMemory)
	}
	settings.BucketMemory = size
	testutil.Must(t, n.callWithRetry("PUT", "/v1/cluster/settings", settings, nil))
	for shard := 1; shard <= shards; shard++ {
		testutil.Eventually(t, fmt.Sprintf("shard %d has the new limit", shard), func() bool {
			_, limit := n.bucketMemory(t, shard) // 0 while a new shard has no limit yet
			return limit > 0 && limit <= float64(size/shards+api.Slots)
		})
	}
}

// bucketMemory returns how many bytes the buckets of a shard use on n, and how many they may use.
func (n *node) bucketMemory(t *testing.T, shard int) (used, limit float64) {
	t.Helper()
	labels := fmt.Sprintf(`{shard="%d"}`, shard)
	return n.mustMetric(t, "rlstore_shard_bucket_memory_bytes"+labels),
		n.mustMetric(t, "rlstore_shard_bucket_memory_limit_bytes"+labels)
}

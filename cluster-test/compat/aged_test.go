//go:build check

package compat

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/raftnode/disk"
)

var (
	agedCustomers = flag.Int("aged.customers", 500, "customers of the aged cluster")
	agedRows      = flag.Int("aged.rows", 2, "rows of usage for each")
	agedAddresses = flag.Int("aged.addresses", 1000, "other keys")
	agedIdle      = flag.Duration("aged.idle", 3*time.Hour, "how long it has had no takes")
)

func TestAnAgedClusterUpgradesAndRollsBackUnderLoadWithEqualBills(t *testing.T) {
	forEach(t, lastRelease, func(t *testing.T, old *version) {
		program := old.program(t)
		current.binary(t)
		nodes := startCluster(t, old, 3, "--shards=1")
		c := newClient(t, nodes.URLs())
		since := time.Now().Add(-time.Minute)
		chargeKeys(t, c, "addresses", "limits: [{rate: 1, per: 8760h}]", *agedAddresses)
		for range *agedRows {
			chargeKeys(t, c, "aged", "limits: [{algorithm: fixed_window, rate: 1000, per: 2s, keep: 1000}]", *agedCustomers)
			testutil.Eventually(t, "the window ends", func() bool {
				list, err := c.Usage(t.Context(), api.UsageQuery{Policy: "aged", Key: fmt.Sprint(*agedCustomers - 1)})
				return err == nil && list.Total == 0
			})
		}
		bills := agedBills(t, c, since)
		testutil.Equal(t, "the rows", len(bills), *agedCustomers**agedRows)
		passIdleTime(t, c, nodes, old.format, *agedIdle)

		l := startLoad(t, program, c, nodes)
		l.await(t)
		for _, v := range []*version{current, old} {
			for _, n := range nodes {
				start := time.Now()
				restartAs(t, n, v)
				t.Logf("%s is ready as %s after %v", n.ID, v.name, time.Since(start))
				l.await(t)
			}
			testutil.Equal(t, "the bills of "+v.name+" are equal", slices.Equal(agedBills(t, c, since), bills), true)
		}
		l.finish(t)
	})
}

// chargeKeys stores a policy, and takes a token for each of the keys 0, 1, …
func chargeKeys(t *testing.T, c *client.Client, policy, doc string, keys int) {
	_, err := c.PutPolicyYAML(t.Context(), policy, []byte(doc))
	testutil.Must(t, err)
	requests := make([]client.Request, keys)
	for i := range requests {
		requests[i] = client.Request{Policy: policy, Key: fmt.Sprint(i), Cost: 1}
	}
	for batch := range slices.Chunk(requests, api.MaxBatch) {
		_, err := c.TakeBatch(t.Context(), batch)
		testutil.Must(t, err)
	}
}

func agedBills(t *testing.T, c *client.Client, since time.Time) []string {
	var csv strings.Builder
	q := api.UsageQuery{Policy: "aged", EndedAfter: since.Format(time.RFC3339), Wide: true}
	testutil.Must(t, c.UsageCSV(t.Context(), q, &csv))
	rows := slices.Collect(strings.Lines(csv.String()))[1:]
	slices.Sort(rows)
	return rows
}

// passIdleTime restarts the nodes with the ticks that an idle shard writes in some time. Its clock stands still.
func passIdleTime(t *testing.T, c *client.Client, nodes process.Cluster, format uint8, idle time.Duration) {
	d, err := c.Take(t.Context(), "addresses", "last", 1)
	testutil.Must(t, err)
	testutil.Eventually(t, "n1 has all takes", func() bool {
		status, err := c.Cluster(t.Context())
		return err == nil && status.Shards[1].Members[0].AppliedIndex >= d.Commit.Index
	})
	nodes.Kill()

	dir, err := disk.Open(nodes[0].Dir)
	testutil.Must(t, err)
	log, err := dir.OpenLog(1, false)
	testutil.Must(t, err)
	var last raft.Log
	index, err := log.LastIndex()
	testutil.Must(t, errors.Join(err, log.GetLog(index, &last)))
	tick := fsm.EncodeTick(0)
	header.SetFormat(tick, format)
	var ticks []*raft.Log
	for i := range uint64(idle) / fsm.TickAfter {
		ticks = append(ticks, &raft.Log{Index: index + 1 + i, Term: last.Term, Data: tick, AppendedAt: last.AppendedAt})
	}
	testutil.Must(t, errors.Join(log.StoreLogs(ticks), log.Close(), dir.Close()))

	for _, n := range nodes[1:] {
		to, from := filepath.Join(n.Dir, "groups/001"), filepath.Join(nodes[0].Dir, "groups/001")
		testutil.Must(t, errors.Join(os.RemoveAll(to), os.CopyFS(to, os.DirFS(from))))
	}
	testutil.Must(t, nodes.Start(t.Context()))
}

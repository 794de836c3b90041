package activity

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/observe/activity/denials"
)

// threeNodes returns a cluster and its nodes' records. relay can change a query on its way to a peer, or drop it.
func threeNodes(t *testing.T, relay func(node string, q query) (query, bool)) (*Cluster, []*denials.Log) {
	var nodes []*Cluster
	var logs []*denials.Log
	for i := range 3 {
		logs = append(logs, denials.NewLog(t.TempDir(), 16<<20))
		recorder := NewRecorder(Config{LimitSet: noPolicy, Denials: logs[i]})
		nodes = append(nodes, &Cluster{NodeID: fmt.Sprint("n", i+1), Recorder: recorder})
	}
	nodes[0].QueryPeers = func(ctx context.Context, q any) (_ map[string]json.RawMessage, missing []string) {
		answers := map[string]json.RawMessage{}
		for _, peer := range nodes[1:] {
			sent, arrives := relay(peer.NodeID, q.(query))
			if !arrives {
				missing = append(missing, peer.NodeID)
				continue
			}
			request, _ := json.Marshal(sent)
			answer, err := peer.Answer(ctx, request)
			if err != nil {
				t.Error(err)
			}
			answers[peer.NodeID], _ = json.Marshal(answer)
		}
		return answers, missing
	}
	return nodes[0], logs
}

// denyAtRandom spreads the denials of 150 keys over some nodes within a minute, and returns the row of each key.
func denyAtRandom(t *testing.T, logs []*denials.Log) map[string]api.Denial {
	rng, start := rand.New(rand.NewPCG(testutil.Seed(t), 0)), time.Now().Truncate(time.Second).Add(-time.Minute)
	rows := map[string]api.Denial{}
	for i := range 1000 {
		key, at := fmt.Sprint("k", rng.IntN(150)), start.Add(time.Duration(i)*10*time.Millisecond)
		logs[rng.IntN(len(logs))].Add(at, slices.Values([]*api.Denial{{Policy: "api", Key: key}}))
		row := rows[key]
		if row.Count == 0 {
			row.First = at
		}
		row.Count++
		row.Last = at
		rows[key] = row
	}
	return rows
}

func TestEachShownRowHasItsWholeCountAndItsStart(t *testing.T) {
	c, logs := threeNodes(t, func(_ string, q query) (query, bool) { return q, true })
	rows := denyAtRandom(t, logs)
	for _, limit := range []int{1, 20, 100} {
		list := c.Denials(t.Context(), api.DenialQuery{Limit: limit}, nil)
		testutil.Equal(t, "the rows", len(list.Denials), limit)
		for _, d := range list.Denials {
			if want := rows[d.Key]; d.Count != want.Count || !d.First.Equal(want.First) || !d.Last.Equal(want.Last) {
				t.Errorf("%s has %d from %v, want %d from %v", d.Key, d.Count, d.First, want.Count, want.First)
			}
		}
	}
}

func TestNodesThatDoNotCompleteTheirRowsStillCount(t *testing.T) {
	c, logs := threeNodes(t, func(node string, q query) (query, bool) {
		isSecond := q.Shown != nil
		q.Shown = nil // as 0.17.0 reads it
		return q, node == "n2" || !isSecond
	})
	rows := denyAtRandom(t, logs[:2])
	list := c.Denials(t.Context(), api.DenialQuery{Limit: 20}, nil)
	testutil.Equal(t, "the rows", len(list.Denials), 20)
	for _, d := range list.Denials {
		testutil.Equal(t, "the count of "+d.Key, d.Count, rows[d.Key].Count)
	}
	testutil.Equal(t, "the missing nodes", fmt.Sprint(list.Missing), "[n3]")
}

// withOldNode relays queries so that n2 reads them as 0.18.0 does.
func withOldNode(node string, q query) (query, bool) {
	if node == "n2" {
		q.Denials = new(*q.Denials)
		q.Denials.ByCount = false
		q.Denials.HideShadowed = false
	}
	return q, true
}

func TestARankingHasTheHighestSumsOfAllNodes(t *testing.T) {
	c, logs := threeNodes(t, withOldNode)
	rng, start := rand.New(rand.NewPCG(testutil.Seed(t), 0)), time.Now().Add(-24*time.Hour)
	idOf := func(d *api.Denial) string { return fmt.Sprint(d.Policy, " ", d.Key, " ", d.Shadowed) }
	sums := map[string]uint64{}
	for i := range 3000 {
		d := &api.Denial{
			Policy: fmt.Sprint("p", rng.IntN(2)), Key: fmt.Sprint("k", rng.IntN(100)),
			LimitName: fmt.Sprint("l", rng.IntN(2)), Shadowed: rng.IntN(2) == 0,
		}
		logs[rng.IntN(len(logs))].AddRepeated(start.Add(time.Duration(i)*10*time.Second), d, 1)
		sums[idOf(d)]++
	}
	highest := slices.Sorted(maps.Values(sums))
	slices.Reverse(highest)
	for _, limit := range []int{1, 20} {
		list := c.Denials(t.Context(), api.DenialQuery{ByCount: true, Limit: limit}, nil)
		testutil.Equal(t, "the rows", len(list.Denials), limit)
		testutil.Equal(t, "the gaps", fmt.Sprint(list.Incomplete), "[]")
		for i, d := range list.Denials {
			testutil.Equal(t, "the count of "+idOf(&d), d.Count, sums[idOf(&d)])
			testutil.Equal(t, fmt.Sprint("the count in row ", i), d.Count, highest[i])
		}
	}
}

func TestShadowDenialsNeverHideRealOnesSilently(t *testing.T) {
	for node, gap := range []string{"[]", "Only some of the denials on n2", "[]"} {
		c, logs := threeNodes(t, withOldNode)
		now := time.Now()
		logs[node].AddRepeated(now.Add(-time.Hour), &api.Denial{Policy: "api", Key: "real"}, 1)
		for i := range 50 {
			logs[node].AddRepeated(now, &api.Denial{Policy: "api", Key: fmt.Sprint(i), Shadowed: true}, 2)
		}
		list := c.Denials(t.Context(), api.DenialQuery{HideShadowed: true, Limit: 20}, nil)
		testutil.Contains(t, "the gaps", fmt.Sprint(list.Incomplete), gap)
		isShadowed := func(d api.Denial) bool { return d.Shadowed }
		testutil.Equal(t, "a shadow denial is listed", slices.ContainsFunc(list.Denials, isShadowed), false)
		if gap == "[]" {
			testutil.Equal(t, "the real denials", len(list.Denials), 1)
		}
		list = c.Denials(t.Context(), api.DenialQuery{HideShadowed: true, ByCount: true, Limit: 20}, nil)
		testutil.Equal(t, "the ranked keys", len(list.Denials), 1)
	}
}

func TestARankingNamesTheNodesWithTooManyKeys(t *testing.T) {
	c, logs := threeNodes(t, withOldNode)
	for i := range maxRowParts { // in several files, because each takes a limited number of keys
		if i%1000 == 0 {
			stopped, stop := context.WithCancel(t.Context())
			stop()
			logs[2].Run(stopped, func() bool { return false }, c.removedMembers, time.Now, slog.Default())
		}
		logs[2].AddRepeated(time.Now(), &api.Denial{Policy: "api", Key: fmt.Sprint(i)}, 1)
	}
	list := c.Denials(t.Context(), api.DenialQuery{ByCount: true, Limit: 1}, nil)
	testutil.Contains(t, "the gaps", fmt.Sprint(list.Incomplete), "Only some of the denials on n3")
}

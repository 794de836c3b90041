package activity

import (
	"context"
	"encoding/json"
	"fmt"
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
		logs = append(logs, denials.NewLog(t.TempDir(), 1<<20))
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

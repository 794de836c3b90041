package client

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// Whatever a node answers, the client must not panic, and must not report a take as allowed unless
// the answer says so.

// FuzzReply passes any bytes as the reply to a repeated batch. The batch has operations of several
// kinds and callers.
func FuzzReply(f *testing.F) {
	c := offlineClient(f)
	s := c.dir.routes.Load().sender(&item{Op: wire.Op{Key: "k"}})
	to := c.dir.target(s.shard)
	kinds := []wire.Kind{wire.Take, wire.Take, wire.Peek, wire.Refund, wire.Reset}
	places := []int{0, 1, 0, 0, 0} // index of each operation in its call: the first two share one

	set := wire.AppendSetInfo(nil, &wire.SetInfo{Policy: "p", Revision: 3, Limits: []wire.LimitInfo{
		{Name: "a", Rate: 1, PerNS: 1e9, Burst: 10}, {Name: "b", Rate: 1, PerNS: 1e9, Burst: 20},
	}})
	reply := func(results ...wire.Result) []byte {
		b := wire.BeginReply(nil, len(results), api.Commit{Shard: 1, Index: 7})
		for _, r := range results {
			b = wire.AppendResult(b, &r)
		}
		return wire.FinishReply(b, 0, [][]byte{set})
	}
	two := make([]wire.LimitValues, 2)
	allowed := wire.Result{Status: wire.StatusAllowed, Limits: two}
	f.Add(reply(allowed, wire.Result{Status: wire.StatusDenied, Limits: two}, wire.Result{Status: wire.StatusState, Limits: two},
		wire.Result{Status: wire.StatusRefunded, Limits: two, Refunded: 2}, wire.Result{Status: wire.StatusReset}))
	f.Add(reply(wire.Result{Status: wire.StatusReset}, allowed, allowed, allowed, allowed))
	failed := func(code api.Code) wire.Result { return wire.Result{Status: wire.StatusError, Code: code, Detail: "x"} }
	f.Add(reply(allowed, failed(api.SessionStale), failed(api.NoLeader), failed(api.OutcomeUnknown), failed(api.InvalidPolicy)))
	f.Add(reply(allowed))

	f.Fuzz(func(t *testing.T, answer []byte) {
		b := &batch{sender: s, waiting: len(kinds), progress: outcomeUnknown, session: wire.Session{ID: s.session, Seq: 1}}
		both := c.newCall(2, 0)
		calls := make([]*call, len(kinds))
		for i, k := range kinds {
			calls[i] = both
			if places[i] == 0 && i > 0 {
				calls[i] = c.newCall(1, 0)
			}
			calls[i].states[places[i]].batch = b
			b.items = append(b.items, item{call: calls[i], index: places[i], policy: "p", Op: wire.Op{Kind: k, Key: "k", Cost: 1}})
		}
		r := &response{}
		r.reply, r.err = wire.DecodeReply(answer)
		want := statuses(answer)
		next, _ := s.handle(t.Context(), to, &attempt{batch: b}, r)
		to.node.failedAt.Store(nil)
		open := 0
		for i := range b.items {
			cl, at := calls[i], places[i]
			if !cl.states[at].answered {
				open++
				continue
			}
			if i >= len(want) {
				t.Fatalf("operation %d has a result that is not in the reply", i)
			}
			d := cl.results[at]
			if d.Err == nil && (d.Key != "k" || d.Remaining < 0 || d.RetryAfter < 0 || d.ResetAfter < 0) {
				t.Errorf("operation %d: got %+v, want key k and no negative values", i, d)
			}
			allowed := want[i] == wire.StatusAllowed || want[i] == wire.StatusHeld
			if d.Allowed != allowed && want[i] != wire.StatusState || (d.Err != nil) != (want[i] == wire.StatusError) {
				t.Errorf("operation %d has the status %d, and has the result %+v", i, want[i], d)
			}
		}
		if (open == 0) != (next == stepDone) || open != b.waiting && next != stepDone {
			t.Fatalf("%d operations have no result, %d are counted as waiting, and the next step is %d", open, b.waiting, next)
		}
	})
}

// statuses returns the status of each result that can be decoded.
func statuses(reply []byte) (list []wire.Status) {
	r, err := wire.DecodeReply(reply)
	if err != nil {
		return nil
	}
	var res wire.Result
	for {
		if ok, err := r.Next(&res); !ok || err != nil {
			return list
		}
		list = append(list, res.Status)
	}
}

// FuzzProblem checks that any answer without a success becomes an error of this package, with a code
// and an outcome.
func FuzzProblem(f *testing.F) {
	add := func(status int, media string, p *api.Problem) {
		b, err := json.Marshal(p)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(status, media, b)
	}
	add(421, api.MediaProblem, api.NewProblem(api.NotLeader, "elsewhere"))
	add(503, api.MediaProblem+"; charset=utf-8", &api.Problem{Code: "a-new-one", Outcome: "maybe"})
	add(404, "text/html", &api.Problem{Code: api.UnknownPolicy})
	f.Add(504, api.MediaProblem, []byte(`{"code":"outcome-unknown","status":"504"}`))
	at := &http.Request{URL: &url.URL{Scheme: "http", Host: "n1:8101"}}
	f.Fuzz(func(t *testing.T, status int, media string, body []byte) {
		p := parseProblem(&http.Response{
			StatusCode: status,
			Header:     http.Header{"Content-Type": {media}, "Retry-After": {media}},
			Request:    at,
		}, body)
		if p.Code == "" || p.Outcome != api.NotApplied && p.Outcome != api.Unknown || p.RetryAfter < 0 {
			t.Fatalf("%d %s %q became the problem %+v, want a code and an outcome", status, media, body, p)
		}
		foreign := !strings.HasPrefix(strings.ToLower(strings.TrimSpace(media)), api.MediaProblem)
		if foreign && status >= 500 && p.Outcome != api.Unknown {
			t.Fatalf("status %d without a problem document became %+v, want an unknown outcome", status, p)
		}
		err := problemError(p)
		var e *clientError
		if !errors.As(err, &e) || e.kind == nil || err.Error() == "" {
			t.Fatalf("%v is not an error of this package", err)
		}
	})
}

// FuzzCluster checks that for any state of the cluster, the client keeps the nodes of New, and either
// finds a shard for every key or returns an error.
func FuzzCluster(f *testing.F) {
	c := offlineClient(f)
	n2 := "n2"
	good, err := json.Marshal(api.Cluster{
		ClusterID: "c", NodeID: "n1", SlotMap: api.EvenSlotMap(2),
		Nodes:  []api.ClusterNode{{ID: "n1", HTTP: "http://n1:8101"}, {ID: n2, HTTP: "https://n2/x/", Reachable: true}},
		Shards: []api.ShardStatus{{ID: 1, Leader: &n2, Term: 5}, {ID: 2}},
	})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(good)
	f.Add([]byte(`{"node_id":"n1","slot_map":{"version":1,"ranges":[{"from":0,"to":65535,"shard":1}]}}`))
	f.Add([]byte(`{"node_id":"n1","nodes":[{"id":"n1","http":"http://[::1"}],"slot_map":{"version":1,"ranges":[{"from":0,` +
		`"to":4095,"shard":4294967295}]},"shards":[{"id":4294967295,"leader":"n1","term":18446744073709551615}]}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		var cluster api.Cluster
		if json.Unmarshal(body, &cluster) != nil {
			return
		}
		d, err := newDirectory(c, []string{"http://n1:8101"})
		if err != nil {
			t.Fatal(err)
		}
		if err := d.update(&cluster, "n1"); err != nil {
			if d.routes.Load() != nil {
				t.Fatalf("the directory has routes, although the update failed: %v", err)
			}
			return
		}
		r := d.routes.Load()
		for _, key := range []string{"k", "{tag}k", ""} {
			if s := r.sender(&item{Op: wire.Op{Key: key}}); s == nil || s.shard == 0 || d.target(s.shard).node == nil {
				t.Fatalf("key %q has no shard", key)
			}
		}
		if !slices.Contains(d.all(), d.seeds[0]) {
			t.Fatalf("the nodes are %v, want them to include the seed", d.nodes)
		}
		if err := d.update(&cluster, "n1"); err != nil {
			t.Fatalf("the second time: %v", err)
		}
	})
}

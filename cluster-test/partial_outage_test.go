//go:build check

package clustertest

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-redis/redis_rate/v10"
	"github.com/redis/go-redis/v9"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/util/poll"
)

// partialOutage is a cluster of six nodes with two shards, each on three of them. One shard is going to fail.
type partialOutage struct {
	*cluster
	redis   map[*node]string
	shardOf func(key string) uint32
	dead    uint32
	// The names of all policies are in the dead shard. moved had a pool, so it has rows there.
	policy, moved string
	recreated     string // like moved, but it was deleted in between
	tag, key      string // in the healthy shard
	deadKey       string
}

func TestAPartialOutageStaysPartial(t *testing.T) {
	t.Parallel()
	o, doomed, healthy := startPartialOutage(t)
	doomed[0].kill()
	doomed[1].kill()
	o.check(t, "one shard is down", true, doomed[2], healthy[1])

	healthy[0].kill()
	doomed[2].waitForStatus(t, "the catalog has no leader", func(s api.Cluster) bool { return s.Shards[0].Leader == nil })
	o.check(t, "the catalog is down, too", false, doomed[2], healthy[1])

	for _, n := range []*node{doomed[2], healthy[1], healthy[2]} {
		n.kill()
		n.start(t)
	}
	o.check(t, "the others have restarted", false, doomed[2], healthy[1])
}

// startPartialOutage also returns the assigned nodes of both shards. The first two of doomed and the first of healthy
// vote on the catalog.
func startPartialOutage(t *testing.T) (o *partialOutage, doomed, healthy []*node) {
	o = &partialOutage{cluster: &cluster{root: newDir(t)}, redis: map[*node]string{}, dead: 1}
	for _, member := range process.NewCluster(rlstoreBinary(), o.root, 3, "--shards=2") {
		o.nodes = append(o.nodes, &node{*member})
	}
	n1 := o.nodes[0]
	for i := 4; i <= 6; i++ {
		o.nodes = append(o.nodes, newNode(t, o.root, fmt.Sprint("n", i), "--join="+n1.Raft))
	}
	t.Cleanup(o.killAll)
	o.dumpLogsOnFailure(t)
	for _, n := range o.nodes {
		o.redis[n] = process.FreeAddr()
		n.Args = append(n.Args, "--redis-addr="+o.redis[n])
		n.start(t)
	}
	n1.waitReady(t)
	testutil.Must(t, n1.callWithRetry("PUT", "/v1/cluster/settings", map[string]string{"replication_factor": "3"}, nil))
	for _, n := range o.nodes[3:] {
		n1.approve(t, n.ID)
	}
	o.waitAtRest(t, 2)

	status, err := n1.status()
	testutil.Must(t, err)
	table, err := status.SlotMap.Table()
	testutil.Must(t, err)
	o.shardOf = func(key string) uint32 { return table[api.Slot(key)] }
	o.policy, o.moved, o.deadKey = o.name("plans", true), o.name("moved", true), o.name("globex", true)
	o.tag = o.name("acme", false)
	o.key = "{" + o.tag + "}:search"
	limits := slices.Clone(billedLimits)
	limits[0].Credits = true
	n1.putPolicy(t, api.Policy{Name: o.policy, Limits: limits, Check: &api.Check{Key: []string{"header:X-Key"}}})
	n1.putPolicy(t, api.Policy{Name: o.moved, Limits: billedLimits, Pool: []api.Limit{{Rate: 100, Per: api.Duration(year)}}})
	for _, r := range []api.TakeRequest{{Policy: o.policy, Key: o.key}, {Policy: o.policy, Key: o.deadKey}, {Policy: o.moved, Key: o.key}} {
		n1.mustTake(t, r)
	}
	n1.putPolicy(t, api.Policy{Name: o.moved, Limits: billedLimits})
	o.recreated = o.name("again", true)
	n1.putPolicy(t, api.Policy{Name: o.recreated, Limits: billedLimits, Pool: []api.Limit{{Rate: 100, Per: api.Duration(year)}}})
	n1.mustTake(t, api.TakeRequest{Policy: o.recreated, Key: o.key})
	testutil.Must(t, n1.callWithRetry("DELETE", "/v1/policies/"+o.recreated, nil, nil))
	n1.putPolicy(t, api.Policy{Name: o.recreated, Limits: billedLimits})
	whole := func() error {
		var list api.UsageList
		err := n1.call("GET", "/v1/usage?policy="+o.recreated+"&tag="+o.tag, nil, &list)
		if err == nil && (list.Total == 0 || list.Incomplete != nil) {
			return fmt.Errorf("before the outage, got %+v, want rows and no warning", list)
		}
		return err
	}
	testutil.Must(t, retryAny(whole))
	grant := map[string]any{"policy": o.policy, "key": o.key, "id": "first-grant", "amount": 77}
	testutil.Must(t, n1.callWithRetry("POST", "/v1/credits", grant, nil))

	assignedNodes := func(shard api.ShardStatus) (nodes []*node) {
		for _, m := range shard.Members {
			if slices.ContainsFunc(status.Shards[0].Members, func(c api.MemberStatus) bool { return c.ID == m.ID && c.Voter }) {
				nodes = slices.Insert(nodes, 0, o.node(m.ID))
			} else {
				nodes = append(nodes, o.node(m.ID))
			}
		}
		return nodes
	}
	return o, assignedNodes(status.Shards[1]), assignedNodes(status.Shards[2])
}

// name returns a key or a policy name whose slot is in the dead shard, or in the other one.
func (o *partialOutage) name(prefix string, dead bool) string {
	for i := 0; ; i++ {
		if name := fmt.Sprint(prefix, i); o.shardOf(name) == o.dead == dead {
			return name
		}
	}
}

// check sends all kinds of requests to some nodes, all at once.
func (o *partialOutage) check(t *testing.T, phase string, catalogIsUp bool, nodes ...*node) {
	var checks []func()
	works := func(n *node, what string, f func() error) {
		checks = append(checks, func() {
			if err := retryAny(f); err != nil {
				t.Errorf("%s: %s on %s: %v", phase, what, n.ID, err)
			}
		})
	}
	for _, n := range nodes {
		answers := func(method, path string, body any, want string) {
			works(n, method+" "+path, func() error {
				var answer []byte
				err := n.api().Call(t.Context(), method, path, body, &answer)
				if err == nil && !strings.Contains(string(answer), want) {
					return fmt.Errorf("got %s, want %s in it", answer, want)
				}
				return err
			})
		}
		fails := func(method, path string, body any, why string) {
			works(n, method+" "+path, func() error {
				err := n.call(method, path, body, nil)
				if p := api.AsProblem(err); err == nil || p.Code != api.NoLeader || !strings.Contains(p.Detail, why) {
					return fmt.Errorf("got the error %v, want one about %s", err, why)
				}
				return nil
			})
		}
		key, query := api.KeyRequest{Policy: o.policy, Key: o.key}, "?policy="+o.policy
		row := fmt.Sprintf(`{"key":%q,"limit_name"`, o.key)
		answers("GET", "/readyz", nil, "ok")
		answers("GET", "/v1/cluster", nil, `"slot_map"`)
		answers("POST", "/v1/take", key, `"source":"store"`)
		answers("POST", "/v1/peek", key, `"remaining"`)
		answers("POST", "/v1/peek?consistency=stale", key, `"remaining"`)
		answers("POST", "/v1/explain", key, `"passes":true`)
		answers("GET", "/v1/usage"+query+"&key="+url.QueryEscape(o.key), nil, row)
		answers("GET", "/v1/usage"+query+"&tag="+o.tag, nil, row)
		answers("GET", "/v1/usage"+query+"&prefix="+url.QueryEscape("{"+o.tag+"}"), nil, row)
		answers("GET", "/v1/usage"+query+"&tag="+o.tag, nil, `"incomplete":["Shard 1 is unavailable, so the (overflow) row`)
		fails("GET", "/v1/usage"+query+"&tag="+o.tag+"&ended_after=2020-01-01", nil, "the export may be incomplete")
		answers("GET", "/v1/usage?policy="+o.recreated+"&tag="+o.tag, nil, "if a deleted policy had the same name")
		answers("GET", "/v1/credits"+query+"&key="+url.QueryEscape(o.key), nil, `"balance":77`)
		answers("GET", "/v1/credits"+query+"&tag="+o.tag, nil, `"balance":77`)
		answers("GET", "/v1/policies/"+o.policy, nil, `"credits":true`)
		answers("GET", "/v1/policies/"+o.policy+"/overrides", nil, `"overrides"`)
		answers("GET", "/v1/policies?consistency=stale", nil, o.moved)
		answers("GET", "/ui/key"+query+"&key="+url.QueryEscape(o.key), nil, "first-grant")
		fails("GET", "/v1/usage"+query, nil, "shard 1")
		fails("GET", "/v1/usage"+query+"&key="+o.deadKey, nil, "shard 1")
		fails("GET", "/v1/usage?policy="+o.moved+"&key="+url.QueryEscape(o.key), nil, "shard 1")
		fails("GET", "/v1/credits"+query, nil, "shard 1")
		if other := (api.KeyRequest{Policy: o.policy, Key: o.name("other", false)}); catalogIsUp {
			answers("POST", "/v1/reset", other, "")
		} else {
			fails("POST", "/v1/reset", other, "catalog")
			fails("GET", "/v1/policies", nil, "catalog")
			fails("GET", "/v1/usage?policy=unknown&key="+o.tag, nil, "catalog")
		}
		works(n, "a proxy's check", func() error { return n.proxyCheck(t.Context(), o.policy, o.key) })
		works(n, "the Redis port", func() error {
			r := redis.NewClient(&redis.Options{Addr: o.redis[n], MaxRetries: -1})
			defer r.Close()
			_, err := redis_rate.NewLimiter(r).Allow(t.Context(), o.key, redis_rate.PerHour(1000))
			return err
		})
		works(n, "usage as CSV", func() error {
			c, err := client.New([]string{n.URL()})
			if err != nil {
				return err
			}
			defer c.Close()
			var rows strings.Builder
			err = c.UsageCSV(t.Context(), api.UsageQuery{Policy: o.policy, Key: o.key}, &rows)
			if _, warned := errors.AsType[*client.IncompleteError](err); !warned || !strings.Contains(rows.String(), o.key) {
				return fmt.Errorf("got %q and the error %v, want the key's rows and a warning", &rows, err)
			}
			return nil
		})
		works(n, "a new Go client", func() error {
			c, err := client.New([]string{n.URL()})
			if err != nil {
				return err
			}
			_, err = c.Take(t.Context(), o.policy, o.key, 1)
			return errors.Join(err, c.Close())
		})
	}
	edge := newNode(t, o.root, unique("edge"))
	edge.Args = []string{"edge", "--http-addr=" + edge.HTTP, "--endpoints=" + nodes[0].URL()}
	edge.start(t)
	defer edge.kill()
	works(edge, "a take", func() error { _, err := edge.take(api.TakeRequest{Policy: o.policy, Key: o.key}); return err })

	var all sync.WaitGroup
	for _, check := range checks {
		all.Go(check)
	}
	all.Wait()
	if t.Failed() {
		t.FailNow()
	}
}

// retryAny repeats f until it succeeds. After waitTimeout, it returns the last error.
func retryAny(f func() error) (err error) {
	poll.Within(context.Background(), waitTimeout, 200*time.Millisecond, func() bool { err = f(); return err == nil })
	return err
}

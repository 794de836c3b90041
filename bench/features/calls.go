package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"golang.org/x/sync/errgroup"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/process"
)

const (
	callers     = 64
	callsPerRun = 2000
	plainTake   = "take" // the call with which the others are compared
)

// A call is what an application does for one request. The SDKs' scripts receive it as JSON.
type call struct {
	name     string
	Op       string `json:"op"`
	Policy   string `json:"policy"`
	Also     string `json:"also,omitempty"`  // a second policy for the same key
	Waits    bool   `json:"waits,omitempty"` // it may wait, and all callers use one key
	isDenied bool
	only     []string // the interfaces that have this call, unless all clients do
}

var calls = []call{
	{name: plainTake, Op: "take", Policy: "bucket"},
	{name: "take, sliding window", Op: "take", Policy: "sliding"},
	{name: "take, billed with a plan", Op: "take", Policy: "billed"},
	{name: "take, denied", Op: "take", Policy: "once", isDenied: true},
	{name: "take, two budgets", Op: "take", Policy: "bucket", Also: "billed"},
	{name: "take, 100 inline limits", Op: "inline", only: []string{"Go", "JSON"}},
	{name: "atomic batch of two", Op: "atomic", Policy: "bucket", Also: "sliding"},
	{name: "Flask-Limiter hit", Op: "hit", Policy: "bucket", only: []string{pythonThreads}},
	{name: "Flask-Limiter hit, headers", Op: "headers", Policy: "bucket", only: []string{pythonThreads}},
	{name: "peek", Op: "peek", Policy: "bucket"},
	{name: "refund", Op: "refund", Policy: "bucket"},
	{name: "reserve and commit", Op: "reserve", Policy: "billed"},
	{name: "permit and release", Op: "permit", Policy: "slots"},
	{name: "waiting reservation, one key", Op: "reserve", Policy: "bucket", Waits: true, only: clients},
	{name: "waiting permit, one key", Op: "permit", Policy: "slots", Waits: true, only: clients},
}

var clients = []string{"Go", nodeJS, pythonThreads, pythonAsyncio}

// sharedKey is the key of all calls that wait. The SDKs' scripts use it too.
const sharedKey = "jobs"

func callJobs() (jobs []job) {
	for _, c := range calls {
		add := func(via string, one func(context.Context, *world, call, string) error) {
			jobs = append(jobs, job{c.name, via, func(ctx context.Context, w *world) (int, error) {
				return callsPerRun, together(callsPerRun, func() error { return one(ctx, w, c, w.nextKey()) })
			}})
		}
		add("Go", inGo)
		add("JSON", inJSON)
		for _, via := range []string{nodeJS, pythonThreads, pythonAsyncio} {
			jobs = append(jobs, job{c.name, via, func(_ context.Context, w *world) (int, error) {
				return callsPerRun, w.runScript(via, c)
			}})
		}
		if c.Op == "take" && c.Also == "" { // these protocols can't express more
			add("check", inCheck)
			add("Redis", inRedis)
			add("Envoy", inEnvoy)
		}
		if c.name == plainTake {
			add("reverse proxy", inProxy)
		}
		jobs = slices.DeleteFunc(jobs, func(j job) bool {
			return j.feature == c.name && c.only != nil && !slices.Contains(c.only, j.via)
		})
	}
	return jobs
}

// inlineRate returns one of 100 rates. A key always has the same one.
func inlineRate(key string) int64 { return 1_000_000 + int64(api.Hash(key)%100) }

// together makes n calls from all callers.
func together(n int, one func() error) error {
	var started atomic.Int64
	var g errgroup.Group
	for range callers {
		g.Go(func() (err error) {
			for err == nil && started.Add(1) <= int64(n) {
				err = one()
			}
			return err
		})
	}
	return g.Wait()
}

// expect returns an error if a take had the wrong result, which would have a different cost.
func (c call) expect(isAllowed bool) error {
	if isAllowed == c.isDenied {
		return fmt.Errorf("a take has allowed=%t", isAllowed)
	}
	return nil
}

func (c call) status() int {
	if c.isDenied {
		return http.StatusTooManyRequests
	}
	return http.StatusOK
}

func inGo(ctx context.Context, w *world, c call, key string) error {
	var opts []client.TakeOption
	if c.Waits {
		key = sharedKey
		opts = append(opts, client.MaxWait(time.Minute))
	}
	switch c.Op {
	case "inline":
		opts = append(opts, client.NamedInline("api", api.Limit{Rate: inlineRate(key), Per: api.Duration(time.Hour)}))
	case "atomic":
		pair := []client.Request{{Policy: c.Policy, Key: key}, {Policy: c.Also, Key: key}}
		results, err := w.client.TakeBatch(ctx, pair, client.Atomic())
		if err != nil {
			return err
		}
		return cmp.Or(results[0].Err, c.expect(results[0].Allowed))
	case "peek":
		_, err := w.client.Peek(ctx, c.Policy, key)
		return err
	case "refund":
		_, err := w.client.RefundN(ctx, c.Policy, key, 1)
		return err
	case "reserve":
		r, err := w.client.Reserve(ctx, c.Policy, key, 2, opts...)
		if err == nil {
			_, err = r.Commit(ctx, 1)
		}
		return err
	case "permit":
		p, err := w.client.Acquire(ctx, c.Policy, key, opts...)
		if err == nil {
			err = p.Release(ctx)
		}
		return err
	}
	if c.Also != "" {
		opts = append(opts, client.Also(c.Also, key))
	}
	d, err := w.client.Take(ctx, c.Policy, key, 1, opts...)
	return cmp.Or(err, c.expect(d.Allowed))
}

func inJSON(ctx context.Context, w *world, c call, key string) error {
	var result struct {
		Allowed     bool   `json:"allowed"`
		Reservation string `json:"reservation_id"`
		Permit      string `json:"permit_id"`
		Results     []struct{ Allowed bool }
	}
	post := func(path, body string) error {
		reply, err := send(ctx, http.MethodPost, w.node.URL()+"/v1/"+path, body, "", http.StatusOK)
		return cmp.Or(err, json.Unmarshal(reply, &result))
	}
	fields := fmt.Sprintf(`"policy":%q,"key":%q`, c.Policy, key)
	switch {
	case c.Op == "inline":
		c.Op = "take"
		fields = fmt.Sprintf(`"name":"api","key":%q,"limits":[{"rate":%d,"per":"1h"}]`, key, inlineRate(key))
	case c.Op == "atomic":
		body := fmt.Sprintf(`{"atomic":true,"requests":[{%s},{"policy":%q,"key":%q}]}`, fields, c.Also, key)
		if err := post("take/batch", body); err != nil {
			return err
		}
		return c.expect(result.Results[0].Allowed)
	case c.Op == "reserve":
		if err := post("reservations", "{"+fields+`,"cost":2}`); err != nil {
			return err
		}
		return post("reservations/"+result.Reservation+"/commit", `{"cost":1}`)
	case c.Op == "permit":
		if err := post("permits", "{"+fields+"}"); err != nil {
			return err
		}
		return post("permits/"+result.Permit+"/release", "")
	case c.Also != "":
		fields += fmt.Sprintf(`,"also":[{"policy":%q,"key":%q}]`, c.Also, key)
	}
	if err := post(c.Op, "{"+fields+"}"); err != nil || c.Op != "take" {
		return err
	}
	return c.expect(result.Allowed)
}

func inCheck(ctx context.Context, w *world, c call, key string) error {
	_, err := send(ctx, http.MethodGet, w.node.URL()+"/v1/check/"+c.Policy, "", key, c.status())
	return err
}

func inProxy(ctx context.Context, w *world, c call, key string) error {
	_, err := send(ctx, http.MethodGet, "http://"+w.proxy, "", key, c.status())
	return err
}

func inRedis(ctx context.Context, w *world, c call, key string) error {
	reply, err := w.redis.Do(ctx, "RL.TAKE", c.Policy, key).Int64Slice()
	if err != nil {
		return err
	}
	return c.expect(reply[0] == 1)
}

func inEnvoy(ctx context.Context, w *world, c call, key string) error {
	entries := []*common.RateLimitDescriptor_Entry{{Key: c.Policy, Value: key}}
	reply, err := rls.NewRateLimitServiceClient(w.envoy).ShouldRateLimit(ctx, &rls.RateLimitRequest{
		Domain: "d", Descriptors: []*common.RateLimitDescriptor{{Entries: entries}},
	})
	return cmp.Or(err, c.expect(reply.GetOverallCode() == rls.RateLimitResponse_OK))
}

// send returns the body of a response, or an error unless it has the wanted status.
func send(ctx context.Context, method, url, body, customer string, want int) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header = http.Header{"Content-Type": {"application/json"}, "Customer": {customer}}
	res, err := process.HTTPClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	reply, err := io.ReadAll(res.Body)
	if err == nil && res.StatusCode != want {
		err = fmt.Errorf("%s returned %s: %.300s", url, res.Status, reply)
	}
	return reply, err
}

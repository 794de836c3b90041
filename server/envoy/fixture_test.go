package envoy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	types "github.com/envoyproxy/go-control-plane/envoy/type/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/util/poll"
)

// vars are environment variables.
type vars = map[string]string

// fixture is a running service on a store with a fake clock.
type fixture struct {
	*testing.T
	*rltest.Store
	dir  string
	conn *grpc.ClientConn
	stop func() // like a signal

	refused     atomic.Bool // the cluster says that it rejects the service
	hidesChecks atomic.Bool // lookups of a policy's check fail

	http, grpc, debug, metrics string // the addresses of the ports
}

const policies = `
{name: plan, limits: [{rate: 2, per: 1h}]}
---
{name: trial, enforcement: shadow, limits: [{rate: 1, per: 1h}]}
---
{name: flood, remember_denials: 1s, limits: [{rate: 1, per: 1h}]}
---
{name: login, block_for: 2h, limits: [{rate: 1, per: 1m}]}
---
{name: mixed, limits: [{name: real, rate: 5, per: 1h}, {name: new, rate: 1, per: 1h, enforcement: shadow}]}
---
{name: daily, limits: [{name: second, rate: 5, per: 1s}, {name: day, algorithm: fixed_window, rate: 100, per: day}]}
---
{name: slots, limits: [{algorithm: concurrency, max: 1}]}
---
{name: bill, limits: ` + billedLimits + `}
---
{name: trial-bill, enforcement: shadow, limits: ` + billedLimits + `}`

const billedLimits = `[{name: burst, rate: 10, per: 1h},
  {name: month, algorithm: fixed_window, rate: 1000, per: month, keep: 1}]`

// start runs a service with these descriptors in the domain shop.
func start(t *testing.T, descriptors string, env vars) *fixture {
	return startOn(t, rltest.New(t, policies, rltest.At(time.Unix(1_800_000_010, 5e8))), descriptors, env)
}

// startOn is like start, with a store that other services may use, too.
func startOn(t *testing.T, store *rltest.Store, descriptors string, env vars) *fixture {
	f := &fixture{T: t, dir: t.TempDir(), Store: store}
	f.http, f.grpc, f.debug, f.metrics = process.FreeAddr(), process.FreeAddr(), process.FreeAddr(), process.FreeAddr()
	all := vars{
		"PROMETHEUS_ADDR": f.metrics,
		"RUNTIME_ROOT":    f.dir + "/current", "RUNTIME_WATCH_ROOT": "false", "USE_STATSD": "false",
	}
	for prefix, addr := range (vars{"": f.http, "GRPC_": f.grpc, "DEBUG_": f.debug}) {
		all[prefix+"HOST"], all[prefix+"PORT"], _ = net.SplitHostPort(addr)
	}
	maps.Copy(all, env)
	f.write("v1/config/shop.yaml", "{domain: shop, descriptors: ["+descriptors+"]}")
	f.link("v1", "current")
	log, err := os.Create(f.dir + "/log")
	testutil.Must(t, err)
	s, err := ReadSettings(func(name string) string { return all[name] }, log)
	testutil.Must(t, err)
	ended := make(chan error)
	ctx, stop := context.WithCancel(t.Context())
	f.stop = stop
	go func() {
		ended <- Run(ctx, s, patientStore{adapter.StoreOf(f.Client(client.WithTimeout(time.Minute))), f})
	}()
	t.Cleanup(func() { testutil.Must(t, <-ended); log.Close() })
	f.dial(s.grpcAddr, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if env["CONFIG_TYPE"] == "" {
		f.await(f.fetcher(f.debug+"/"), "/rlconfig")
	}
	return f
}

// Every request for this key fails, as in an outage of its shard.
const keyWithoutLeader = "leaderless"

// patientStore ignores deadlines, so that a slow machine doesn't lose a refund.
type patientStore struct {
	adapter.Store
	f *fixture
}

func (s patientStore) CheckAccess(ctx context.Context) error {
	if s.f.refused.Load() {
		return adapter.ErrRefused
	}
	return s.Store.(adapter.AccessChecker).CheckAccess(ctx)
}

func (s patientStore) FindCheck(ctx context.Context, policy string) (*api.Check, error) {
	if s.f.hidesChecks.Load() {
		return nil, api.NewProblem(api.NoLeader, "no node answers")
	}
	return s.Store.(adapter.CheckFinder).FindCheck(context.WithoutCancel(ctx), policy)
}

func (s patientStore) Decide(ctx context.Context, who adapter.Identity, requests []adapter.Request) []adapter.Result {
	results := s.Store.Decide(context.WithoutCancel(ctx), who, requests)
	for i, r := range requests {
		if r.Key == keyWithoutLeader {
			results[i] = adapter.Result{Err: api.NewProblem(api.NoLeader, "the shard has no leader")}
		}
	}
	return results
}

func (f *fixture) dial(addr string, opt grpc.DialOption) {
	conn, err := grpc.NewClient(addr, opt)
	testutil.Must(f.T, err)
	f.Cleanup(func() { conn.Close() })
	f.conn = conn
}

func (f *fixture) write(name, text string) {
	name = filepath.Join(f.dir, name)
	testutil.Must(f.T, errors.Join(os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, []byte(text), 0o600)))
}

// link creates or replaces a symbolic link atomically.
func (f *fixture) link(target, name string) {
	testutil.Must(f.T, os.Symlink(target, f.dir+"/new"))
	testutil.Must(f.T, os.Rename(f.dir+"/new", filepath.Join(f.dir, name)))
}

func (f *fixture) log() string {
	text, _ := os.ReadFile(f.dir + "/log")
	return string(text)
}

// fetcher returns a function that requests "host:port/path" and returns "status body".
func (f *fixture) fetcher(url string, body ...string) func() string {
	return func() string {
		resp, err := http.Post("http://"+url, "", strings.NewReader(strings.Join(body, "")))
		if err != nil {
			return err.Error()
		}
		defer resp.Body.Close()
		text, _ := io.ReadAll(resp.Body)
		return fmt.Sprintf("%d %s", resp.StatusCode, text)
	}
}

// await polls text until it has contained each of the parts.
func (f *fixture) await(text func() string, parts ...string) {
	f.Helper()
	ctx, cancel := context.WithTimeout(f.Context(), time.Minute)
	defer cancel()
	for _, want := range parts {
		if poll.Until(ctx, 5*time.Millisecond, func() bool { return strings.Contains(text(), want) }) != nil {
			f.Fatalf("timed out waiting for %q in:\n%s", want, text())
		}
	}
}

// wantHealth checks the first response of /healthcheck.
func (f *fixture) wantHealth(parts ...string) {
	f.Helper()
	f.await(f.fetcher(f.debug+"/"), "/rlconfig")
	testutil.Contains(f.T, "the health", f.fetcher(f.http+"/healthcheck")(), parts...)
}

func (f *fixture) ask(descriptors string) (*rls.RateLimitResponse, error) {
	return rls.NewRateLimitServiceClient(f.conn).ShouldRateLimit(f.Context(), parseRequest(descriptors))
}

// parseRequest reads descriptors such as "a=1,b=2 c=3,+5,2/HOUR,x3". +5 is an addend, -5 a negative one, 2/HOUR a
// limit, and x3 the multiplier of that limit's unit.
func parseRequest(descriptors string) *rls.RateLimitRequest {
	req := &rls.RateLimitRequest{Domain: "shop"}
	for text := range strings.FieldsSeq(descriptors) {
		d := &common.RateLimitDescriptor{}
		for part := range strings.SplitSeq(text, ",") {
			number, unit, isLimit := strings.Cut(strings.TrimLeft(part, "+-x"), "/")
			n, _ := strconv.ParseUint(number, 10, 64)
			if key, value, ok := strings.Cut(part, "="); ok {
				d.Entries = append(d.Entries, &common.RateLimitDescriptor_Entry{Key: key, Value: value})
			} else if isLimit {
				d.Limit = &common.RateLimitDescriptor_RateLimitOverride{
					RequestsPerUnit: uint32(n), Unit: types.RateLimitUnit(types.RateLimitUnit_value[unit]),
				}
			} else if part[0] == 'x' {
				d.Limit.UnitMultiplier = wrapperspb.UInt32(uint32(n))
			} else {
				d.HitsAddend, d.IsNegativeHits = wrapperspb.UInt64(n), part[0] == '-'
			}
		}
		req.Descriptors = append(req.Descriptors, d)
	}
	return req
}

func (f *fixture) wantResponse(descriptors, want string) {
	f.Helper()
	testutil.Equal(f.T, fmt.Sprintf("the response to %.200q", descriptors), formatResponse(f.ask(descriptors)), want)
}

// formatResponse returns the overall code and each descriptor's status, such as "OVER_LIMIT 4/5 !0/1". 4/5 means that
// 4 of 5 hits remain, and ! marks a descriptor that is over its limit. Headers and metadata follow on their own lines.
func formatResponse(resp *rls.RateLimitResponse, err error) string {
	if err != nil {
		return strings.TrimPrefix(err.Error(), "rpc error: code = Unknown desc = ")
	}
	text := resp.OverallCode.String()
	for _, s := range resp.Statuses {
		text += fmt.Sprintf(" %s%d/%d", codeMarks[s.Code], s.LimitRemaining, s.CurrentLimit.GetRequestsPerUnit())
	}
	for _, h := range resp.ResponseHeadersToAdd {
		text += "\n" + h.Key + ": " + h.Value
	}
	for _, h := range resp.RequestHeadersToAdd {
		text += "\nrequest " + h.Key + ": " + h.Value
	}
	if resp.DynamicMetadata != nil {
		metadata, _ := json.Marshal(resp.DynamicMetadata.AsMap())
		text += "\n" + string(metadata)
	}
	return text
}

var codeMarks = map[rls.RateLimitResponse_Code]string{
	rls.RateLimitResponse_UNKNOWN:    "?",
	rls.RateLimitResponse_OVER_LIMIT: "!",
}

func hourly(n int) string { return fmt.Sprintf("rate_limit: {unit: hour, requests_per_unit: %d}", n) }

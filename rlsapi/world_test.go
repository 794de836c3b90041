package rlsapi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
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

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/poll"
)

type vars = map[string]string

// world is a running service whose store's time stands still.
type world struct {
	*testing.T
	*rltest.Store
	env  vars
	dir  string
	conn *grpc.ClientConn
}

const policies = `
{name: plan, limits: [{rate: 2, per: 1h}]}
---
{name: trial, enforcement: shadow, limits: [{rate: 1, per: 1h}]}`

// start runs a service with these descriptors in the domain shop.
func start(t *testing.T, descriptors string, env vars) *world {
	w := &world{T: t, dir: t.TempDir(), Store: rltest.New(t, policies, rltest.At(time.Unix(1_800_000_010, 5e8)))}
	// The service gets its own address, so no other test can take its ports before it starts.
	host := fmt.Sprintf("127.%d.%d.1", 1+os.Getpid()%250, worlds.Add(1)%250)
	w.env = vars{
		"HOST": host, "GRPC_HOST": host, "DEBUG_HOST": host, "PORT": "18080", "GRPC_PORT": "18081", "DEBUG_PORT": "16070", "PROMETHEUS_ADDR": host + ":19090",
		"RUNTIME_ROOT": w.dir + "/current", "RUNTIME_WATCH_ROOT": "false", "USE_STATSD": "false",
	}
	maps.Copy(w.env, env)
	w.write("v1/config/shop.yaml", "{domain: shop, descriptors: ["+descriptors+"]}")
	w.link("v1", "current")
	log, err := os.Create(w.dir + "/log")
	must(t, err)
	s, err := ReadSettings(func(name string) string { return w.env[name] }, log)
	must(t, err)
	ended := make(chan error)
	go func() { ended <- Run(t.Context(), s, w.Client(client.WithTimeout(time.Minute))) }()
	t.Cleanup(func() { must(t, <-ended); log.Close() })
	w.dial(s.grpcAddr, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if env["CONFIG_TYPE"] == "" {
		w.await(w.page("16070/"), "/rlconfig")
	}
	return w
}

var worlds atomic.Int32

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (w *world) dial(addr string, opt grpc.DialOption) {
	conn, err := grpc.NewClient(addr, opt)
	must(w.T, err)
	w.Cleanup(func() { conn.Close() })
	w.conn = conn
}

func (w *world) write(name, text string) {
	name = filepath.Join(w.dir, name)
	must(w.T, errors.Join(os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, []byte(text), 0o600)))
}

func (w *world) link(target, name string) {
	must(w.T, errors.Join(os.Symlink(target, w.dir+"/new"), os.Rename(w.dir+"/new", filepath.Join(w.dir, name))))
}

func (w *world) log() string {
	text, _ := os.ReadFile(w.dir + "/log")
	return string(text)
}

// page returns a function that returns the status and body of a port and path.
func (w *world) page(path string, body ...string) func() string {
	return func() string {
		resp, err := http.Post("http://"+w.env["HOST"]+":"+path, "", strings.NewReader(strings.Join(body, "")))
		if err != nil {
			return err.Error()
		}
		defer resp.Body.Close()
		text, _ := io.ReadAll(resp.Body)
		return fmt.Sprintf("%d %s", resp.StatusCode, text)
	}
}

func (w *world) await(text func() string, parts ...string) {
	w.Helper()
	ctx, cancel := context.WithTimeout(w.Context(), 30*time.Second)
	defer cancel()
	for _, want := range parts {
		if poll.Until(ctx, 5*time.Millisecond, func() bool { return strings.Contains(text(), want) }) != nil {
			w.Fatalf("%q is not in:\n%s", want, text())
		}
	}
}

// ask sends descriptors such as "a=1,b=2 c=3,+5,2/HOUR". +5 is an addend, and 2/HOUR a limit.
func (w *world) ask(descriptors string) (*rls.RateLimitResponse, error) {
	req := &rls.RateLimitRequest{Domain: "shop"}
	for text := range strings.FieldsSeq(descriptors) {
		d := &common.RateLimitDescriptor{}
		for part := range strings.SplitSeq(text, ",") {
			number, unit, isLimit := strings.Cut(strings.TrimPrefix(part, "+"), "/")
			n, _ := strconv.ParseUint(number, 10, 64)
			if key, value, ok := strings.Cut(part, "="); ok {
				d.Entries = append(d.Entries, &common.RateLimitDescriptor_Entry{Key: key, Value: value})
			} else if isLimit {
				d.Limit = &common.RateLimitDescriptor_RateLimitOverride{RequestsPerUnit: uint32(n), Unit: types.RateLimitUnit(types.RateLimitUnit_value[unit])}
			} else {
				d.HitsAddend = wrapperspb.UInt64(n)
			}
		}
		req.Descriptors = append(req.Descriptors, d)
	}
	return rls.NewRateLimitServiceClient(w.conn).ShouldRateLimit(w.Context(), req)
}

// play runs steps such as "a=1 b=2 -> OVER_LIMIT 4/5 !0/1", with what remains of each limit, and ! if it is
// over. A step that is a duration advances the time.
func (w *world) play(script string) {
	w.Helper()
	for step := range strings.SplitSeq(script, ";") {
		request, want, _ := strings.Cut(strings.TrimSpace(step), "-> ")
		if d, err := time.ParseDuration(request); err == nil {
			w.Advance(d)
			continue
		}
		resp, err := w.ask(request)
		got := resp.GetOverallCode().String()
		for _, s := range resp.GetStatuses() {
			got += fmt.Sprintf(" %s%d/%d", strings.Repeat("!", int(s.Code)-1), s.LimitRemaining, s.CurrentLimit.GetRequestsPerUnit())
		}
		if err != nil {
			got = strings.TrimPrefix(err.Error(), "rpc error: code = Unknown desc = ")
		}
		if got != want {
			w.Errorf("%.200s, but got %s", step, got)
		}
	}
}

func hourly(n int) string { return fmt.Sprintf("rate_limit: {unit: hour, requests_per_unit: %d}", n) }

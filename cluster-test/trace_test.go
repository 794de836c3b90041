//go:build check

package clustertest

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	otlp "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rlotel"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// collector receives spans over OTLP.
type collector struct {
	mu       sync.Mutex
	children map[string][]*otlp.Span // by the parent's id
}

// newCollector returns a collector, and the environment that sends spans to it.
func newCollector(t *testing.T) (*collector, []string) {
	c := &collector{children: map[string][]*otlp.Span{}}
	s := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var data otlp.TracesData
		if body, err := io.ReadAll(r.Body); err != nil || proto.Unmarshal(body, &data) != nil {
			return
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		for _, resource := range data.ResourceSpans {
			for _, scope := range resource.ScopeSpans {
				for _, span := range scope.Spans {
					parent := hex.EncodeToString(span.ParentSpanId)
					c.children[parent] = append(c.children[parent], span)
				}
			}
		}
	}))
	t.Cleanup(s.Close)
	return c, []string{"OTEL_EXPORTER_OTLP_ENDPOINT=" + s.URL, "OTEL_BSP_SCHEDULE_DELAY=20"}
}

// has reports whether a span has a child, a grandchild and so on with these names.
func (c *collector) has(parent string, names ...string) bool {
	c.mu.Lock()
	children := c.children[parent]
	c.mu.Unlock()
	return len(names) == 0 || slices.ContainsFunc(children, func(s *otlp.Span) bool {
		return s.Name == names[0] && c.has(hex.EncodeToString(s.SpanId), names[1:]...)
	})
}

func (c *collector) waitFor(t *testing.T, parent string, names ...string) {
	t.Helper()
	what := fmt.Sprintf("span %s has the descendants %q", parent, names)
	testutil.Eventually(t, what, func() bool { return c.has(parent, names...) })
}

func TestEachTakeIsOneTrace(t *testing.T) {
	t.Parallel()
	spans, env := newCollector(t)
	c := startCluster(t, func(n *node) { n.Env, n.Args = env, append(n.Args, "--log-level=debug") })
	p := c.nodes[0].putBucketPolicy(t, "traced", 1, year, 1000)

	// These takes share batches.
	recorded := tracetest.NewSpanRecorder()
	cl, err := client.New([]string{c.nodes[0].URL()}, client.WithTimeout(waitTimeout),
		client.WithTracer(rlotel.New(sdk.NewTracerProvider(sdk.WithSpanProcessor(recorded)))))
	testutil.Must(t, err)
	defer cl.Close()
	startCallers(t, 20, func(int) error { _, err := cl.Take(t.Context(), p.Name, "k", 1); return err })()
	for i := range 20 {
		spans.waitFor(t, recorded.Ended()[i].SpanContext().SpanID().String(), "POST /v1/take/batch", "commit")
	}

	take := func(n *node, policy string) (problem api.Problem) {
		req, _ := http.NewRequest("POST", n.URL()+"/v1/take", strings.NewReader(`{"key":"k","policy":"`+policy+`"}`))
		req.Header.Set("Content-Type", api.MediaJSON)
		req.Header.Set("traceparent", "00-"+someTrace+"-"+someSpan+"-01")
		resp, err := process.HTTPClient.Do(req)
		testutil.Must(t, err)
		defer resp.Body.Close()
		json.NewDecoder(resp.Body).Decode(&problem)
		return problem
	}
	for _, n := range c.nodes { // two of them forward it
		take(n, p.Name)
	}
	spans.waitFor(t, someSpan, "POST /v1/take", "leader", "commit")
	if problem := take(c.nodes[0], "unknown"); problem.TraceID != someTrace {
		t.Errorf("the problem has the trace id %q, want %q", problem.TraceID, someTrace)
	}
	if !strings.Contains(c.nodes[0].Log.Since(0), "trace_id="+someTrace) {
		t.Error("the log lacks the trace id")
	}
}

func TestATakeThroughAnEdgeStaysInItsTrace(t *testing.T) {
	t.Parallel()
	spans, env := newCollector(t)
	n := newNode(t, newDir(t), "n1", "--bootstrap-expect=1")
	n.Env = env
	n.startAndWait(t)
	p := n.putBucketPolicy(t, "traced", 1, year, 1000)
	edge := startEdgeProcess(t, n)
	take := func(flags string) {
		req, _ := http.NewRequest("POST", edge.URL()+"/v1/take", strings.NewReader(`{"key":"k","policy":"`+p.Name+`"}`))
		req.Header = http.Header{"Content-Type": {api.MediaJSON}, "Traceparent": {"00-" + someTrace + "-" + someSpan + flags}}
		resp, err := process.HTTPClient.Do(req)
		testutil.Must(t, err)
		resp.Body.Close()
		testutil.Equal(t, "the status", resp.StatusCode, http.StatusOK)
	}
	take("-00")
	take("-01")
	spans.waitFor(t, someSpan, "POST /v1/take/batch", "commit")
	if spans.has("", "POST /v1/take/batch", "commit") {
		t.Error("the take that wasn't sampled has begun a trace")
	}
}

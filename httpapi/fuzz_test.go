package httpapi

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// Whatever a caller sends, the API must answer with a result or a correct problem, and never panic.

var jsonSeeds = []string{
	`{"policy":"api","key":"k","cost":1,"request_id":"a","max_wait_ms":0}`,
	`{"atomic":true,"requests":[{"policy":"api","key":"{a}b"},{"policy":"two","key":"{a}c","cost":3}]}`,
	`{"limits":[{"name":"b","rate":1,"per":"1s"}],"key":"\ud83d\ude00"}`,
	`{"key":"vip:*","limits":[{"rate":1,"per":"1s"}],"ttl":"1h"}`,
	`{"name":"ci","role":"take"}`, `{"revision":2}`, `{}`,
	`{"policy":null}`, `[[[[`, `{"key":"\ud800`, `{"a":{"b":[1,2.5e3,true,null,"x"]}}`, "", `"`, `{"":1}`,
	"{\"k\\u0065y\": \"k\" , \"limits\" : [ -0 , {\"\\u00e9\":[ ]} ]\r\n}",
}

func FuzzJSONBodies(f *testing.F) {
	node := newTestNode(f)
	targets := append(routesWithBodies(),
		Route{Method: "POST", Path: "/v1/peek?consistency=stale"},
		Route{Method: "POST", Path: "/v1/take?deny_status=429"})
	for i := range targets {
		for _, s := range jsonSeeds {
			f.Add(uint8(i), []byte(s))
		}
	}
	f.Fuzz(func(t *testing.T, i uint8, body []byte) {
		target := targets[int(i)%len(targets)]
		node.checkResponse(t, target.Method, target.Path, body, jsonType)
	})
}

func FuzzBinaryBodies(f *testing.F) {
	node := newTestNode(f)
	targets := []string{"/v1/take", "/v1/take/batch", "/v1/peek", "/v1/refund", "/v1/reset"}
	b := &wire.Batch{Atomic: true, Session: wire.Session{ID: [16]byte{1}, Seq: 2, Acked: 1}}
	b.Policies = append(b.Policies, wire.PolicyRef{Inline: []byte(`[{"name":"b","rate":1,"per":"1s"}]`)})
	for _, k := range []wire.Kind{wire.Take, wire.Peek, wire.Refund, wire.Reset} {
		op := wire.Op{Kind: k, PolicyIndex: b.AddPolicy("two"), Cost: 1, Key: fmt.Sprint("k", k)}
		if k == wire.Take || k == wire.Refund {
			op.RequestID = fmt.Sprint("id", k)
		}
		b.Add(op)
		one := &wire.Batch{Policies: b.Policies, N: 1, Ops: wire.AppendOp(nil, op)}
		f.Add(uint8(k), wire.AppendBatch(nil, one))
	}
	f.Add(uint8(1), wire.AppendBatch(nil, b))
	b.Atomic = false
	f.Add(uint8(1), wire.AppendBatch(nil, b))
	f.Fuzz(func(t *testing.T, path uint8, body []byte) {
		node.checkResponse(t, "POST", targets[int(path)%len(targets)], body, binaryType)
	})
}

// FuzzTargets tries any method, path, query and If-None-Match.
func FuzzTargets(f *testing.F) {
	node := newTestNode(f)
	methods := []string{"GET", "HEAD", "POST", "PUT", "DELETE", "BREW"}
	for i, r := range Routes {
		f.Add(uint8(i), strings.ReplaceAll(r.Path, "{name}", "api"), `"1"`)
	}
	f.Add(uint8(0), "/v1/policies/ns/a.b", "*")
	f.Add(uint8(3), "/v1/policies/a%2fb%00?x=%zz&deny_status=429", "")
	f.Add(uint8(4), "/v1/policies/api/overrides?key=vip:*&reason=x", "")
	f.Add(uint8(0), "/v1/policies/ns/a/overrides?limit=7&after=b", "")
	f.Add(uint8(2), "/v1/policies/api/revert", "")
	f.Add(uint8(0), "//v1/../policies//", "")
	f.Fuzz(func(t *testing.T, method uint8, target, tag string) {
		headers := []string{jsonType}
		if tag != "" {
			headers = append(headers, "If-None-Match: "+tag)
		}
		node.checkResponse(t, methods[int(method)%len(methods)], target, []byte(`{"limits":[{"rate":1,"per":"1s"}]}`),
			headers...)
	})
}

// checkResponse sends a request and checks what must be true of every response.
func (node *testNode) checkResponse(t *testing.T, method, target string, body []byte, headers ...string) {
	u, err := url.ParseRequestURI(target)
	if err != nil {
		return // net/http rejects this
	}
	if method == http.MethodGet && u.Path == "/v1/events" {
		return // the stream never ends
	}
	node.t = t
	node.reset() // so that a single input reproduces a failure
	r := node.serve(&http.Request{
		Method: method, URL: u, Header: http.Header{}, Body: io.NopCloser(bytes.NewReader(body)),
		ContentLength: int64(len(body)),
	}, headers...)
	testutil.Equal(t, "has a request id", r.Header.Get(api.HeaderRequestID) != "", true)
	failed := r.StatusCode >= 300 && r.StatusCode != http.StatusNotModified
	switch media := r.Header.Get("Content-Type"); {
	case r.StatusCode < 500 && strings.HasPrefix(u.Path, checkPath):
		testutil.Equal(t, "the lines of "+r.body, strings.Count(r.body, "\n"), 1)
	case r.StatusCode >= 500, failed && media != api.MediaProblem:
		t.Errorf("got %s %s, want a result or a problem with the request", r.Status, r.body)
	case media == api.MediaProblem:
		var p api.Problem
		testutil.Must(t, json.Unmarshal([]byte(r.body), &p))
		if p.Code != api.QuotaExceeded { // a denied take has the status that the caller asked for
			testutil.Equal(t, "has a detail", wantProblem(t, r, p.Code, "").Detail != "", true)
		}
	case media == api.MediaBatch:
		binaryResults(t, r)
	case media == api.MediaJSON && !json.Valid([]byte(r.body)):
		t.Errorf("%q is not JSON", r.body)
	}
	// The node stops if a shard has rejected an entry.
	next := node.postFrom("192.0.2.1:1", "/v1/peek", `{"policy":"api","key":"k"}`, jsonType)
	if next.StatusCode >= 500 {
		t.Errorf("the next request failed: %s", next.body)
	}
}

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
	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// Whatever a caller sends, the API must answer with a result or a correct problem, and never panic.

var jsonSeeds = []string{
	`{"policy":"api","key":"k","cost":1,"request_id":"a","max_wait_ms":0}`,
	`{"atomic":true,"requests":[{"policy":"api","key":"{a}b"},{"policy":"two","key":"{a}c","cost":3}]}`,
	`{"limits":[{"name":"b","rate":1,"per":"1s"}],"key":"\ud83d\ude00"}`,
	`{"policy":null}`, `[[[[`, `{"key":"\ud800`, `{"a":{"b":[1,2.5e3,true,null,"x"]}}`, "", `"`, `{"":1}`,
	"{\"k\\u0065y\": \"k\" , \"limits\" : [ -0 , {\"\\u00e9\":[ ]} ]\r\n}",
}

func FuzzJSONBodies(f *testing.F) {
	node := newTestNode(f)
	urls := parseURLs(f, "/v1/take", "/v1/take/batch", "/v1/peek",
		"/v1/peek?consistency=stale", "/v1/refund", "/v1/reset", "/v1/take?deny_status=429")
	for i, s := range jsonSeeds {
		f.Add(uint8(i), []byte(s))
	}
	f.Fuzz(func(t *testing.T, path uint8, body []byte) {
		node.checkResponse(t, "POST", urls[int(path)%len(urls)], http.Header{"Content-Type": {api.MediaJSON}}, body)
	})
}

func FuzzBinaryBodies(f *testing.F) {
	node := newTestNode(f)
	urls := parseURLs(f, "/v1/take", "/v1/take/batch", "/v1/peek", "/v1/refund", "/v1/reset")
	b := &wire.Batch{Atomic: true, Session: wire.Session{ID: [16]byte{1}, Seq: 2, Acked: 1}}
	b.Policies = append(b.Policies, wire.PolicyRef{Inline: []byte(`[{"name":"b","rate":1,"per":"1s"}]`)})
	for _, k := range []wire.Kind{wire.Take, wire.Peek, wire.Refund, wire.Reset} {
		op := wire.Op{Kind: k, Policy: b.Ref("two"), Cost: 1, Key: fmt.Sprint("k", k)}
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
		node.checkResponse(t, "POST", urls[int(path)%len(urls)], http.Header{"Content-Type": {api.MediaBatch}}, body)
	})
}

// FuzzTargets tries any method, path, query and If-None-Match.
func FuzzTargets(f *testing.F) {
	node := newTestNode(f)
	methods := []string{"GET", "HEAD", "POST", "PUT", "DELETE", "BREW"}
	for i, r := range Routes {
		f.Add(uint8(i), strings.ReplaceAll(r.Path, PolicyName, "api"), `"1"`)
	}
	f.Add(uint8(0), "/v1/policies/ns/a.b", "*")
	f.Add(uint8(3), "/v1/policies/a%2fb%00?x=%zz&deny_status=429", "")
	f.Add(uint8(4), "/v1/policies/api/overrides?key=vip:*&reason=x", "")
	f.Add(uint8(0), "/v1/policies/ns/a/overrides?limit=7&after=b", "")
	f.Add(uint8(2), "/v1/policies/api/revert", "")
	f.Add(uint8(0), "//v1/../policies//", "")
	f.Fuzz(func(t *testing.T, method uint8, target, tag string) {
		u, err := url.ParseRequestURI(target)
		if err != nil {
			return // net/http rejects this
		}
		h := http.Header{"Content-Type": {api.MediaJSON}}
		if tag != "" {
			h["If-None-Match"] = []string{tag}
		}
		node.checkResponse(t, methods[int(method)%len(methods)], u, h, []byte(`{"limits":[{"rate":1,"per":"1s"}]}`))
	})
}

// checkResponse sends a request and checks what must be true of every response.
func (node *testNode) checkResponse(t *testing.T, method string, u *url.URL, h http.Header, body []byte) {
	node.t = t
	node.reset() // so that a single input reproduces a failure
	rec := &fastRecorder{header: http.Header{}}
	node.service.ServeHTTP(rec, (&http.Request{
		Method: method, URL: u, Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, Host: "x", RequestURI: u.RequestURI(),
		Header: h, Body: io.NopCloser(bytes.NewReader(body)), ContentLength: int64(len(body)),
	}).WithContext(t.Context()))
	got := rec.body.Bytes()
	if rec.header.Get(api.HeaderRequestID) == "" {
		t.Errorf("%s %s: no request id", method, u)
	}
	switch media := rec.header.Get("Content-Type"); {
	case media == api.MediaProblem:
		var p api.Problem
		if err := json.Unmarshal(got, &p); err != nil {
			t.Fatalf("%s %s %q: %d %q: %v", method, u, body, rec.status, got, err)
		}
		i := p.Code.Info()
		if p.Code == api.QuotaExceeded { // a denied take, with the status that the caller asked for
			break
		}
		testutil.Equal(t, "HTTP status", rec.status, i.Status)
		testutil.Equal(t, "status", p.Status, i.Status)
		testutil.Equal(t, "outcome", p.Outcome, i.Outcome)
		testutil.Equal(t, "type", p.Type, api.ProblemType+string(p.Code))
		testutil.Equal(t, "has a detail", p.Detail != "", true)
		if rec.status >= 500 {
			t.Errorf("%s %s %q: got %d %s, want a status below 500", method, u, body, rec.status, got)
		}
	case rec.status >= 300 && rec.status != http.StatusNotModified:
		t.Errorf("%s %s %q: %d without a problem: %q", method, u, body, rec.status, got)
	case media == api.MediaBatch:
		wantWellFormed(t, got)
	case media == api.MediaJSON && !json.Valid(got):
		t.Errorf("%s %s %q: %q is not JSON", method, u, body, got)
	}
	// The node stops if a shard has rejected an entry.
	if next := node.postFrom("192.0.2.1:1", "/v1/peek", api.MediaJSON, `{"policy":"api","key":"k"}`); next.Code >= 500 {
		t.Errorf("%s %s %q: the next request failed: %s", method, u, body, next.Body)
	}
}

func wantWellFormed(t *testing.T, reply []byte) {
	r, err := wire.DecodeReply(reply)
	if err != nil {
		t.Fatal(err)
	}
	var res wire.Result
	for more := true; more; {
		if more, err = r.Next(&res); err != nil {
			t.Fatal(err)
		}
	}
}

// fastRecorder is a faster [httptest.ResponseRecorder].
type fastRecorder struct {
	header http.Header
	status int
	body   bytes.Buffer
}

func (r *fastRecorder) Header() http.Header { return r.header }

func (r *fastRecorder) WriteHeader(status int) {
	if r.status == 0 {
		r.status = status
	}
}

func (r *fastRecorder) Write(b []byte) (int, error) {
	r.WriteHeader(http.StatusOK)
	return r.body.Write(b)
}

func parseURLs(t testing.TB, targets ...string) (urls []*url.URL) {
	for _, s := range targets {
		u, err := url.ParseRequestURI(s)
		if err != nil {
			t.Fatal(err)
		}
		urls = append(urls, u)
	}
	return urls
}

package httpapi

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
)

// Request headers, for [testNode.do].
const (
	jsonType     = "Content-Type: application/json"
	yamlType     = "Content-Type: application/yaml"
	neverForward = "X-Rlstore-Forward: never"
)

// response is a response with its whole body.
type response struct {
	*http.Response
	body string
}

// do sends a request. Headers look like "Name: value".
func (node *testNode) do(method, path, body string, headers ...string) response {
	node.t.Helper()
	req, err := http.NewRequest(method, "http://"+node.addr+path, strings.NewReader(body))
	if err != nil {
		node.t.Fatal(err)
	}
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		req.Header.Add(name, value)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		node.t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		node.t.Fatal(err)
	}
	return response{resp, string(b)}
}

// post sends JSON.
func (node *testNode) post(path, body string, headers ...string) response {
	node.t.Helper()
	return node.do("POST", path, body, append(headers, jsonType)...)
}

// wantJSON compares JSON. It ignores indentation and line breaks in want.
func wantJSON(t *testing.T, got, want string) {
	t.Helper()
	var squeezed strings.Builder
	for line := range strings.Lines(want) {
		squeezed.WriteString(strings.TrimSpace(line))
	}
	if strings.TrimSpace(got) != squeezed.String() {
		t.Errorf("got\n%s\nwant\n%s", got, squeezed.String())
	}
}

// wantResponse checks that r has a status, and that its body contains all parts.
func wantResponse(t *testing.T, r response, status int, parts ...string) {
	t.Helper()
	if r.StatusCode != status {
		t.Fatalf("got %s %.300s, want status %d", r.Status, r.body, status)
	}
	for _, part := range parts {
		if !strings.Contains(r.body, part) {
			t.Errorf("got %s, want it to contain %s", r.body, part)
		}
	}
}

// wantProblem checks that r is a complete problem document with a code, and that it mentions detail.
func wantProblem(t *testing.T, r response, code api.Code, detail string) *api.Problem {
	t.Helper()
	var p api.Problem
	if err := json.Unmarshal([]byte(r.body), &p); err != nil {
		t.Fatalf("%s: %q: %v", r.Status, r.body, err)
	}
	info := code.Info()
	switch {
	case p.Code != code || r.StatusCode != info.Status || p.Status != info.Status:
		t.Errorf("%s: %s; want %s", r.Status, r.body, code)
	case r.Header.Get("Content-Type") != api.MediaProblem:
		t.Errorf("got content type %s, want %s", r.Header.Get("Content-Type"), api.MediaProblem)
	case p.Type != "urn:rlstore:problem:"+string(code) || p.Title != info.Title || p.Outcome != info.Outcome:
		t.Errorf("got %s, want the type, title and outcome of %s", r.body, code)
	case p.RequestID == "" || p.RequestID != r.Header.Get("X-Request-Id"):
		t.Errorf("the request id is %q in the body and %q in the header", p.RequestID, r.Header.Get("X-Request-Id"))
	case r.Request != nil && p.Instance != r.Request.URL.EscapedPath():
		t.Errorf("the instance is %q, want the request's path", p.Instance)
	case !strings.Contains(p.Detail, detail):
		t.Errorf("the detail %q does not say %q", p.Detail, detail)
	case (r.StatusCode == 503 || code == api.TooManyRequests) != (r.Header.Get("Retry-After") != ""):
		t.Errorf("%s has Retry-After %q, want one exactly for 503 and too-many-requests", r.Status, r.Header.Get("Retry-After"))
	}
	return &p
}

// keyInShard returns a key that belongs to a shard.
func keyInShard(shard uint32) string {
	for i := 0; ; i++ {
		if key := fmt.Sprint(i); uint32(api.Slot(key))/(api.Slots/2)+1 == shard {
			return key
		}
	}
}

// postFrom sends a request from an address.
func (node *testNode) postFrom(address, path, media, body string, headers ...string) *httptest.ResponseRecorder {
	r := httptest.NewRequest("POST", path, strings.NewReader(body))
	r.RemoteAddr = address
	r.Header.Set("Content-Type", media)
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		r.Header.Set(name, value)
	}
	rec := httptest.NewRecorder()
	node.service.ServeHTTP(rec, r)
	return rec
}

// decodeInto decodes a successful response.
func decodeInto[T any](t testing.TB, r response) (v T) {
	t.Helper()
	if r.StatusCode != http.StatusOK {
		t.Fatalf("got %s %s, want status 200", r.Status, r.body)
	}
	if err := json.Unmarshal([]byte(r.body), &v); err != nil {
		t.Fatalf("%v in %s", err, r.body)
	}
	return v
}

// dial opens a raw connection, which is closed when the test ends.
func dial(t *testing.T, addr string) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(time.Minute))
	return conn
}

package httpapi

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// Request headers, for [testNode.do].
const (
	jsonType     = "Content-Type: application/json"
	yamlType     = "Content-Type: application/yaml"
	binaryType   = "Content-Type: " + api.MediaBatch
	neverForward = "X-Rlstore-Forward: never"
)

// response is a response with its whole body.
type response struct {
	*http.Response
	body string
}

func addHeaders(r *http.Request, headers []string) *http.Request {
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		r.Header.Add(name, value)
	}
	r.Host = cmp.Or(r.Header.Get("Host"), r.Host) // net/http ignores the header
	return r
}

// do sends a request. Headers look like "Name: value".
func (node *testNode) do(method, path, body string, headers ...string) response {
	node.t.Helper()
	req, err := http.NewRequest(method, "http://"+node.addr+path, strings.NewReader(body))
	testutil.Must(node.t, err)
	resp, err := http.DefaultClient.Do(addHeaders(req, headers))
	testutil.Must(node.t, err)
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	testutil.Must(node.t, err)
	return response{resp, string(b)}
}

func (node *testNode) get(path string, headers ...string) response {
	node.t.Helper()
	return node.do("GET", path, "", headers...)
}

// post sends JSON.
func (node *testNode) post(path, body string, headers ...string) response {
	node.t.Helper()
	return node.do("POST", path, body, append(headers, jsonType)...)
}

// put sends JSON.
func (node *testNode) put(path, body string, headers ...string) response {
	node.t.Helper()
	return node.do("PUT", path, body, append(headers, jsonType)...)
}

// serve passes a request to the handler without a connection.
func (node *testNode) serve(r *http.Request, headers ...string) response {
	rec := httptest.NewRecorder()
	node.handler.ServeHTTP(rec, addHeaders(r, headers))
	return response{rec.Result(), rec.Body.String()}
}

// postFrom sends a request from an address.
func (node *testNode) postFrom(address, path, body string, headers ...string) response {
	r := httptest.NewRequest("POST", path, strings.NewReader(body))
	r.RemoteAddr = address
	return node.serve(r, headers...)
}

func (node *testNode) remaining(policy, key string) int64 {
	node.t.Helper()
	r := node.post("/v1/peek", fmt.Sprintf(`{"policy":%q,"key":%q}`, policy, key))
	return decodeInto[api.PeekResponse](node.t, r).Remaining
}

// binaryBatch encodes operations. Those that need a policy use "api".
func binaryBatch(ops ...wire.Op) string {
	b := &wire.Batch{Policies: []wire.PolicyRef{{Name: "api"}}}
	for _, op := range ops {
		b.Add(op)
	}
	return string(wire.AppendBatch(nil, b))
}

// binaryResults decodes a binary reply.
func binaryResults(t *testing.T, r response) (results []wire.Result) {
	t.Helper()
	wantResponse(t, r, http.StatusOK)
	reply, err := wire.DecodeReply([]byte(r.body))
	testutil.Must(t, err)
	for {
		var res wire.Result
		more, err := reply.Next(&res)
		testutil.Must(t, err)
		if !more {
			return results
		}
		results = append(results, res)
	}
}

// outcomes describes each result of a JSON batch as allowed, denied, or by its problem code.
func outcomes(t *testing.T, r response) string {
	t.Helper()
	var list []string
	for _, res := range decodeInto[api.BatchResponse](t, r).Results {
		switch p := res.Error; {
		case p == nil && res.Allowed:
			list = append(list, "allowed")
		case p == nil:
			list = append(list, "denied")
		case res.Decision != nil || p.Status == 0 || p.Outcome != p.Code.Info().Outcome || p.Detail == "" ||
			p.Instance != "/v1/take/batch" || p.RequestID != r.Header.Get(api.HeaderRequestID):
			t.Errorf("got %+v, want a complete problem and no decision", *p)
		default:
			list = append(list, string(p.Code))
		}
	}
	return strings.Join(list, " ")
}

func wantHeader(t *testing.T, r response, name, want string) {
	t.Helper()
	testutil.Equal(t, name, r.Header.Get(name), want)
}

// decodeAny decodes JSON, and keeps numbers exact.
func decodeAny(t testing.TB, text string) (v any) {
	t.Helper()
	dec := json.NewDecoder(strings.NewReader(text))
	dec.UseNumber()
	if err := dec.Decode(&v); err != nil {
		t.Fatalf("%.300q: %v", text, err)
	}
	return v
}

// wantJSON checks that got and want are the same JSON value.
func wantJSON(t *testing.T, got, want string) {
	t.Helper()
	if !reflect.DeepEqual(decodeAny(t, got), decodeAny(t, want)) {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

// wantFields is like wantJSON for a response with a status. Its objects may have more fields than those in want.
// A null in want also matches a missing field.
func wantFields(t *testing.T, r response, status int, want string) {
	t.Helper()
	wantResponse(t, r, status)
	if !hasFields(decodeAny(t, r.body), decodeAny(t, want)) {
		t.Errorf("got\n%s\nwant the fields\n%s", r.body, want)
	}
}

func hasFields(got, want any) bool {
	switch want := want.(type) {
	case map[string]any:
		object, ok := got.(map[string]any)
		for name := range want {
			ok = ok && hasFields(object[name], want[name])
		}
		return ok
	case []any:
		list, ok := got.([]any)
		return ok && slices.EqualFunc(list, want, hasFields)
	}
	return got == want
}

// wantResponse checks that r has a status, and that its body contains all parts.
func wantResponse(t testing.TB, r response, status int, parts ...string) {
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

// wantWithout checks that the body of r contains none of the parts.
func wantWithout(t *testing.T, r response, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if strings.Contains(r.body, part) {
			t.Errorf("got %.300s, want it without %s", r.body, part)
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
		t.Errorf("%s has Retry-After %q, want one exactly for 503 and too-many-requests", r.Status,
			r.Header.Get("Retry-After"))
	}
	return &p
}

// decodeInto decodes a successful response.
func decodeInto[T any](t testing.TB, r response) (v T) {
	t.Helper()
	wantResponse(t, r, http.StatusOK)
	testutil.Must(t, json.Unmarshal([]byte(r.body), &v))
	return v
}

// dial opens a raw connection, which is closed when the test ends.
func dial(t *testing.T, addr string) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	testutil.Must(t, err)
	t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(time.Minute))
	return conn
}

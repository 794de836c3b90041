package httpapi

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
)

func TestBodyWithoutLengthIsLimited(t *testing.T) {
	node := newTestNode(t)
	rec := httptest.NewRecorder()
	req := httptest.NewRequest("POST", "/v1/take", io.LimitReader(endless{}, 1<<40))
	req.Header.Set("Content-Type", api.MediaJSON)
	node.service.ServeHTTP(rec, req)
	if rec.Code != http.StatusRequestEntityTooLarge {
		t.Errorf("an endless body: got %d, want 413", rec.Code)
	}
}

// Some clients, such as Python's http.client, send the whole body before they read the response.
func TestErrorsReachClientsThatSendTheWholeBodyFirst(t *testing.T) {
	node := newTestNode(t)
	const size = 13 << 20 // more than fits into network buffers
	body := strings.Repeat("x", size)
	for name, tc := range map[string]struct{ head, body, status string }{
		"a length": {"POST /v1/take HTTP/1.1\r\nContent-Type: application/json\r\nContent-Length: 13631488", body, "413"},
		"chunks": {"POST /v1/take HTTP/1.1\r\nContent-Type: application/json\r\nTransfer-Encoding: chunked",
			"d00000\r\n" + body + "\r\n0\r\n\r\n", "413"},
		"no media type":  {"POST /v1/take HTTP/1.1\r\nContent-Length: 13631488", body, "415"},
		"no such route":  {"POST /v1/nothing HTTP/1.1\r\nContent-Length: 13631488", body, "404"},
		"another method": {"PUT /v1/take HTTP/1.1\r\nContent-Length: 13631488", body, "405"},
	} {
		t.Run(name, func(t *testing.T) {
			conn := dial(t, node.addr)
			if _, err := io.WriteString(conn, tc.head+"\r\nHost: localhost\r\n\r\n"+tc.body); err != nil {
				t.Fatalf("sending: %v", err)
			}
			answer := make([]byte, len("HTTP/1.1 413"))
			if _, err := io.ReadFull(conn, answer); err != nil {
				t.Fatalf("reading: %v", err)
			}
			if want := "HTTP/1.1 " + tc.status; string(answer) != want {
				t.Errorf("the answer is %q, want %q", answer, want)
			}
		})
	}
}

func TestExpectContinueGetsTheErrorBeforeTheBody(t *testing.T) {
	node := newTestNode(t)
	conn := dial(t, node.addr)
	io.WriteString(conn,
		"POST /v1/take HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n"+
			"Expect: 100-continue\r\nContent-Length: 13631488\r\n\r\n")
	answer := make([]byte, len("HTTP/1.1 413"))
	if _, err := io.ReadFull(conn, answer); err != nil || string(answer) != "HTTP/1.1 413" {
		t.Errorf("got %q, error %v; want status 413", answer, err)
	}
}

// endless is an infinite stream of x's.
type endless struct{}

func (endless) Read(b []byte) (int, error) {
	for i := range b {
		b[i] = 'x'
	}
	return len(b), nil
}

func TestUnsupportedContentTypesAreRejected(t *testing.T) {
	node := newTestNode(t)
	const body = `{"policy":"api","key":"k"}`
	for _, tc := range []struct{ header, detail string }{
		{"", "no content type"},
		{"application/x-www-form-urlencoded", "-H 'Content-Type: application/json'"},
		{"text/plain", `"text/plain" is not supported`},
		{"application/json; charset=latin1", "charset"},
		{"application/jsonx", "not supported"},
		{"/;;", "not supported"},
		{"application/yaml", "not supported"},
	} {
		var headers []string
		if tc.header != "" {
			headers = append(headers, "Content-Type: "+tc.header)
		}
		wantProblem(t, node.do("POST", "/v1/take", body, headers...), api.UnsupportedMediaType, tc.detail)
	}
	wantProblem(t, node.post("/v1/take", body, "Content-Encoding: gzip"), api.UnsupportedMediaType, "gzip")
	wantProblem(t, node.do("PUT", "/v1/policies/new", body, "Content-Type: text/plain"), api.UnsupportedMediaType, "application/yaml")
	for _, supported := range []string{"application/json", "application/json; charset=utf-8", "Application/JSON;charset=UTF-8"} {
		if r := node.do("POST", "/v1/take", body, "Content-Type: "+supported); r.StatusCode != 200 {
			t.Errorf("%s: got %s, want 200", supported, r.Status)
		}
	}
}

package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// Until auth is on, anyone can create tokens.
func TestAuthEnableShowsAdminTokensThatWereCreatedMeanwhile(t *testing.T) {
	tokens := `{"name":"boss","role":"admin"}`
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch r.Method + r.URL.Path {
		case "GET/v1/tokens":
			io.WriteString(w, `{"tokens":[`+tokens+`]}`)
		case "PUT/v1/auth":
			tokens += `,{"name":"intruder","role":"admin"}`
			io.WriteString(w, `{"enabled":true}`)
		default:
			io.WriteString(w, `{"node_id":"n1"}`)
		}
	}))
	defer s.Close()
	a, _, stderr := newTestApp(map[string]string{"RLSTORE_TOKEN": "rls_boss"})
	code := a.run([]string{"auth", "enable", "--yes", "--endpoints", s.URL})
	if code != exitOK || strings.Count(stderr.String(), "boss") != 1 || !strings.Contains(stderr.String(), "intruder") {
		t.Errorf("got exit code %d and this output, want 0 and each token listed once:\n%s", code, stderr)
	}
}

//go:build check

package main

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestTheOfficialClientsWork(t *testing.T) {
	testutil.NeedProgram(t, "node")
	testutil.NeedProgram(t, "npm")
	dir := t.TempDir()
	testutil.Must(t, os.CopyFS(dir, os.DirFS("testdata/clients")))
	run := func(name string, args ...string) ([]byte, error) {
		cmd := exec.CommandContext(t.Context(), name, args...)
		cmd.Dir = dir
		return cmd.CombinedOutput()
	}
	out, err := run("npm", "ci", "--prefer-offline", "--ignore-scripts", "--no-audit", "--no-update-notifier")
	if err != nil {
		testutil.SkipOrFail(t, "this needs packages from npm: %v\n%s", err, out)
	}
	provider := httptest.NewServer(fakeProvider(t))
	defer provider.Close()
	routes, charged := newGateway(t, provider.URL)
	server := httptest.NewServer(routes)
	defer server.Close()
	if out, err := run("node", "clients.mjs", server.URL); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	// Four calls to OpenAI, two to Anthropic, and one that fails after two tokens of output.
	testutil.Equal(t, "tokens and microdollars", charged(), fmt.Sprint(6*110+102, 4*500+2*750+550))
}

// fakeProvider says "Hello" in all three APIs, for 100 tokens of input and 10 of output.
func fakeProvider(t *testing.T) http.HandlerFunc {
	const (
		usage     = `"usage":{"input_tokens":100,"output_tokens":10}`
		chatUsage = `"usage":{"prompt_tokens":100,"completion_tokens":10}`
		hello     = `{"role":"assistant","content":"Hello"}`
		response  = `{"object":"response","output":[{"type":"message","id":"msg_1",` +
			`"content":[{"type":"output_text","text":"Hello"}]}],` + usage + `}`
	)
	event := func(kind, fields string) string {
		return fmt.Sprintf("event: %s\ndata: {\"type\":%[1]q%s}\n\n", kind, fields)
	}
	start := event("message_start", `,"message":{"content":[],"usage":{"input_tokens":100,"output_tokens":1}}`) +
		event("content_block_start", `,"index":0,"content_block":{"type":"text","text":""}`) +
		event("content_block_delta", `,"index":0,"delta":{"type":"text_delta","text":"Hello"}`)
	replies := map[string]struct{ plain, stream string }{
		openAIPath: {
			`{"choices":[{"message":` + hello + `}],` + chatUsage + `}`,
			events(`{"choices":[{"index":0,"finish_reason":"stop","delta":`+hello+`}]}`,
				`{"choices":[],`+chatUsage+`}`, "[DONE]"),
		},
		responsesPath: {
			response,
			event("response.created", `,"response":{"output":[],"usage":null}`) +
				event("response.completed", `,"response":`+response),
		},
		anthropicPath: {
			`{"content":[{"type":"text","text":"Hello"}],` + usage + `}`,
			start + event("content_block_stop", `,"index":0`) +
				event("message_delta", `,"delta":{"stop_reason":"end_turn"},`+usage) + event("message_stop", ""),
		},
	}
	return func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		has := func(text string) bool { return strings.Contains(string(body), text) }
		switch headers := fmt.Sprint(r.Header); {
		case strings.Contains(headers, "customer"), !strings.Contains(headers, "operator"):
			t.Errorf("the provider got %s, want only the operator's identity", headers)
		case isAnthropic(r) && r.Header.Get("Anthropic-Version") == "",
			r.URL.Query().Has("beta") && r.Header.Get("Anthropic-Beta") != "some-beta":
			t.Errorf("the provider got %s, want the client's version and betas", headers)
		case r.URL.Path == responsesPath && (!has(`"max_output_tokens":50`) || has("stream_options")):
			t.Errorf("the provider got %s, want max_output_tokens and no stream_options", body)
		}
		for _, name := range []string{
			"Openai-Organization", "Openai-Project", "Anthropic-Organization-Id", "Set-Cookie",
			"X-Ratelimit-Limit-Tokens", "Anthropic-Ratelimit-Tokens-Limit",
		} {
			w.Header().Set(name, "operator")
		}
		w.Header().Set("Request-Id", "req_1")
		w.Header().Set("X-Request-Id", "req_1")
		contentType, reply := "application/json", replies[r.URL.Path].plain
		if has(`"stream":true`) {
			contentType, reply = "text/event-stream", replies[r.URL.Path].stream
		}
		if has("overload") {
			reply = start + event("error", `,"error":{"type":"overloaded_error","message":"Overloaded"}`)
		}
		w.Header().Set("Content-Type", contentType)
		io.WriteString(w, reply)
	}
}

package main

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rlcost"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// gateway starts a gateway whose provider always sends reply. call returns the response, and the tokens
// and microdollars that have been charged.
func gateway(t *testing.T, reply string) (call func(path, body string) (*httptest.ResponseRecorder, string)) {
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		dump, _ := httputil.DumpRequest(r, true)
		stream := strings.Contains(reply, "data:")
		text := string(dump)
		asksForUsage := strings.Contains(text, `"include_usage":true`)
		if strings.Contains(text, "sk-change-me") || asksForUsage != (stream && r.URL.Path == openAIPath) {
			t.Errorf("the provider got %s, want no customer key, and include_usage only for chat streams", dump)
		}
		if stream {
			w.Header().Set("Content-Type", "text/event-stream")
		}
		io.WriteString(w, reply)
	}))
	t.Cleanup(provider.Close)
	routes, charged := newGateway(t, provider.URL)
	return func(path, body string) (*httptest.ResponseRecorder, string) {
		w, r := httptest.NewRecorder(), httptest.NewRequest("POST", path, strings.NewReader(body))
		r.Header.Set("Authorization", "Bearer sk-change-me")
		routes.ServeHTTP(w, r)
		return w, charged()
	}
}

// newGateway uses gateway.yaml and two more models. charged returns the tokens and microdollars so far.
func newGateway(t *testing.T, provider string) (routes http.Handler, charged func() string) {
	t.Setenv("OPENAI_API_KEY", "operator")
	t.Setenv("ANTHROPIC_API_KEY", "operator")
	cfg, err := readConfig("gateway.yaml")
	testutil.Must(t, err)
	cfg.OpenAI, cfg.Anthropic = provider, provider
	cfg.Models["opus"] = model{Input: 5, Output: 25}
	cfg.Models["gpt-5"] = model{Input: 4, CacheRead: 1, CacheWrite: 5, Output: 10, MaxTokens: 50}
	store := rltest.New(t,
		`{name: llm-pro, limits: [{name: tokens, rate: 6000, per: 1m}, `+
			`{name: dollars, algorithm: fixed_window, rate: 100000, per: month}]}`).Client()
	meter := &rlcost.Transport{Client: store, Price: cfg.price}
	routes, err = cfg.routes(meter)
	testutil.Must(t, err)
	return routes, func() string {
		meter.Wait()
		s, err := store.Peek(t.Context(), "llm-pro", "acme")
		testutil.Must(t, err)
		return fmt.Sprint(6000-s.Limits[0].Remaining, 100000-s.Limits[1].Remaining)
	}
}

func TestUsageOfBothStylesIsCharged(t *testing.T) {
	const (
		gpt, claude = `{"model":"gpt-4o"`, `{"model":"claude-sonnet-4-5","max_tokens":100,"stream":true}`
		usage       = `{"choices":[],"usage":{"prompt_tokens":100,"completion_tokens":10,` +
			`"prompt_tokens_details":{"cached_tokens":80}}}`
		last   = "data: " + usage + "\n\n"
		chunks = `data: {"choices":[{}],"usage":null}` + "\n\n" + last + "data: [DONE]\n\n"
		start  = "event: message_start\r\n" + `data: {"message":{"usage":{"input_tokens":10,` +
			`"cache_read_input_tokens":100,"cache_creation_input_tokens":4,"output_tokens":1}}}` + "\r\n\r\n"
	)
	for _, c := range []struct{ path, request, reply, hidden, want string }{
		{openAIPath, gpt + `,"Model":"claude-sonnet-4-5"}`, usage, "", "110 250"},
		{openAIPath, gpt + `,"stream":true,"stream_options":null}`, chunks, last, "110 250"},
		{openAIPath, gpt + `,"stream":true,"stream_options":{"include_usage":true}}`, chunks, "", "110 250"},
		{anthropicPath, claude, start + `data: {"usage":{"input_tokens":null,"output_tokens":20}}` + "\n\n",
			"", "134 375"},
		{anthropicPath, claude, start, "", "115 1545"}, // cut short, so the estimate is charged
	} {
		w, charged := gateway(t, c.reply)(c.path, c.request)
		if charged != c.want || w.Body.String() != strings.Replace(c.reply, c.hidden, "", 1) {
			t.Errorf("%s was charged %s, want %s, and got %s", c.request, charged, c.want, w.Body)
		}
	}
}

func TestErrorsLookLikeTheProviders(t *testing.T) {
	call := gateway(t, `{"usage":{"prompt_tokens":1,"completion_tokens":5999}}`)
	for _, c := range [][]string{
		{openAIPath, "7000", "400 Bad", "too large for your plan"},
		{openAIPath, "-1", "400 Bad", "max_tokens"},
		{openAIPath, "1", "200 OK"},
		{openAIPath, "142", "429 Too", "Retry-After: 2\r", "Retry-After-Ms: 1500",
			"X-Should-Retry: true", "X-Ratelimit-Remaining-Tokens: 0", `"code":"rate_limit_exceeded"`},
		{anthropicPath, "142", "Anthropic-Ratelimit-Tokens-Limit: 6000", `"type":"rate_limit_error"},"type":"error"`},
		{openAIPath, "5000", "X-Should-Retry: false", "insufficient_quota"},
	} {
		w, _ := call(c[0], `{"model":"gpt-4o","max_tokens":`+c[1]+`}`)
		dump, _ := httputil.DumpResponse(w.Result(), true)
		for _, want := range c[2:] {
			if !strings.Contains(string(dump), want) {
				t.Errorf("%q is not in %s", want, dump)
			}
		}
	}
}

func TestAnOutageOfTheStoreIsNotBlamedOnTheProvider(t *testing.T) {
	w := httptest.NewRecorder()
	writeError(w, httptest.NewRequest("POST", openAIPath, nil), client.ErrUnavailable)
	testutil.Equal(t, "status", w.Code, http.StatusServiceUnavailable)
}

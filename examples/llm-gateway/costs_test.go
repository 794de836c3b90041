package main

import (
	"net/http"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

const (
	sonnet = `{"model":"claude-sonnet-4-5","max_tokens":100`
	gpt5   = `{"model":"gpt-5"`
)

func events(data ...string) string { return "data: " + strings.Join(data, "\n\ndata: ") + "\n\n" }

type costCase struct{ name, path, request, reply, want string }

func wantCosts(t *testing.T, cases []costCase) {
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			w, charged := gateway(t, c.reply)(c.path, c.request)
			testutil.Equal(t, "response", w.Body.String(), c.reply)
			testutil.Equal(t, "tokens and microdollars", charged, c.want)
		})
	}
}

func TestEveryKindOfUsageIsCharged(t *testing.T) {
	const (
		counts    = `"input_tokens":100,"output_tokens":10`
		details   = `{"cached_tokens":20,"cache_write_tokens":50}`
		responses = `{"error":null,"usage":{` + counts + `,"input_tokens_details":` + details + `}}`
		writes    = `"cache_creation_input_tokens":100,"cache_creation":{"ephemeral_1h_input_tokens":60}`
		withOpus  = sonnet + `,"fallbacks":[{"model":"opus"}]}`
	)
	iterations := func(first, second string) string {
		return `{"usage":{` + counts + `,"iterations":[{` +
			first + `,` + counts + `},{` + second + `,` + counts + `}]}}`
	}
	wantCosts(t, []costCase{
		{"compaction", anthropicPath, withOpus, iterations(`"type":"compaction"`, `"model":null`), "220 900"},
		{"fallback", anthropicPath, withOpus,
			iterations(`"model":"claude-sonnet-4-5-20250929"`, `"model":"opus"`), "220 1200"},
		{"unknown model", anthropicPath, withOpus, iterations(`"model":null`, `"model":"other"`), "220 1200"},
		{"advisor", anthropicPath, sonnet + `,"tools":[{"type":"advisor_20260301","model":"opus"}]}`,
			events(iterations(`"type":"message"`, `"model":"opus",`+writes)), "320 2000"},
		{"one-hour cache", anthropicPath, sonnet + `}`, events(`{"message":{"usage":{`+writes+`}}}`,
			`{"usage":{"cache_creation_input_tokens":100,"output_tokens":10,"iterations":null}}`), "110 660"},
		{"chat cache", openAIPath, gpt5 + `}`,
			`{"usage":{"prompt_tokens":100,"completion_tokens":10,"prompt_tokens_details":` + details + `}}`,
			"110 490"},
		{"no output", anthropicPath, sonnet + `}`,
			events(`{"message":{"usage":{"input_tokens":10}}}`, `{"usage":{"output_tokens":0}}`), "10 30"},
		{"response", responsesPath, gpt5 + `}`, responses, "110 490"},
		{"response stream", responsesPath, gpt5 + `,"stream":true}`,
			events(`{"response":{"usage":null}}`, `{"type":"response.incomplete","response":`+responses+`}`),
			"110 490"},
	})
}

func TestAStreamThatFailsCostsItsInputAndWhatWasRelayed(t *testing.T) {
	const (
		start      = `{"message":{"usage":{"input_tokens":1000,"output_tokens":1}}}`
		overloaded = `{"type":"error","error":{"type":"overloaded_error"}}`
		stream     = gpt5 + `,"stream":true}` // 7 tokens
		delta      = `{"type":"response.output_text.delta","delta":"12345678"}`
	)
	wantCosts(t, []costCase{
		{"at once", anthropicPath, sonnet + `}`, events(overloaded), "0 0"},
		{"before output", anthropicPath, sonnet + `}`, events(start, overloaded), "1001 3015"},
		{"after output", anthropicPath, sonnet + `}`, events(start, `{"delta":{"thinking":"12345678"}}`,
			`{"delta":{"signature":"12345678"}}`, `{"delta":{"type":"text_delta","text":"12345"}}`, overloaded),
			"1004 3060"},
		{"chat", openAIPath, stream, events(`{"choices":[{"delta":{"content":"1234"}}]}`,
			`{"choices":[{"delta":{"tool_calls":[{"function":{"arguments":"1234"}}]}}]}`, `{"error":{}}`), "9 48"},
		{"reasoning", openAIPath, stream,
			events(`{"choices":[{"delta":{"reasoning_content":"12345678"}}]}`, `{"error":{}}`), "9 48"},
		{"response error", responsesPath, stream, events(delta, `{"message":"failed","type":"error"}`), "9 48"},
		{"response failed", responsesPath, stream,
			events(delta, `{"type":"response.failed","response":{"usage":null}}`), "9 48"},
		{"cut off without an error", responsesPath, stream, events(delta), "57 528"},
	})
}

// The provider reports no usage here, so the estimate is charged.
func TestEstimates(t *testing.T) {
	data := strings.Repeat("A", 1<<20)
	with := func(part string) string { return gpt5 + `,"messages":[{"content":[` + part + `]}]}` }
	wantCosts(t, []costCase{
		{"chat image", openAIPath, with(`{"type":"image_url","image_url":{"url":"` + data + `"}}`), "{}", "1672 6988"},
		{"response image", responsesPath, with(`{"type":"input_image","image_url":"` + data + `"}`), "{}", "1670 6980"},
		{"image from a tool", anthropicPath,
			with(`{"content":[{"type":"image","source":{"data":"` + data + `"}}]}`), "{}", "1624 6496"},
		{"PDF", responsesPath, with(`{"type":"input_file","file_data":"` + data[:40000] + `"}`), "{}", "1070 4580"},
		{"text document", anthropicPath,
			with(`{"type":"document","source":{"type":"text","data":"` + data[:4000] + `"}}`), "{}", "1024 4096"},
		{"text file", responsesPath,
			with(`{"type":"input_file","file_data":"data:text/plain;base64,` + data[:4000] + `"}`), "{}", "1076 4604"},
		{"arguments that look like an image", anthropicPath,
			with(`{"type":"tool_use","input":{"type":"image","source":{"data":"` + data[:4000] + `"}}}`), "{}", "1027 4108"},
		{"max_output_tokens", responsesPath, gpt5 + `,"max_output_tokens":200}`, "{}", "210 2040"},
		{"fallback", anthropicPath, sonnet + `,"fallbacks":[{"model":"opus","max_tokens":200}]}`, "{}", "223 5115"},
		{"a function's own model field", anthropicPath,
			sonnet + `,"tools":[{"input_schema":{"properties":{"model":{}}}}]}`, "{}", "125 1575"},
	})
}

func TestRequestsThatCannotBePricedAreRejected(t *testing.T) {
	call := gateway(t, "{}")
	const advisor = `{"type":"advisor_20260301","model":"other"}`
	for fields, want := range map[string]string{
		`"fallbacks":[{"model":"opus"},{"model":"other"}]`:          `the model \"other\"`,
		`"fallbacks":[{"model":"other","Model":"opus"}]`:            `the model \"other\"`,
		`"fallbacks":[{"model":"other","model":"opus"}]`:            "appears twice",
		`"fallbacks":"default"`:                                     "list the models",
		`"tools":[{"type":"new","model":"other"}]`:                  `the model \"other\"`,
		`"messages":[{"content":[{"definition":` + advisor + `}]}]`: `the model \"other\"`,
		`"tools":[{"type":"image_generation"}]`:                     "image_generation",
		`"background":true`:                                         "background",
	} {
		w, charged := call(anthropicPath, sonnet+","+fields+"}")
		if w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), want) || charged != "0 0" {
			t.Errorf("%s was charged %s and got %d %s, want 400 with %s", fields, charged, w.Code, w.Body, want)
		}
	}
}

package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/client/rlcost"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestMembersShareTheBudgetsOfTheirTeamAndOrganization(t *testing.T) {
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, `{"usage":{"prompt_tokens":200,"completion_tokens":200}}`) // 2,500 microdollars
	}))
	defer provider.Close()
	cfg, err := readConfig("gateway.yaml")
	testutil.Must(t, err)
	cfg.OpenAI, cfg.Anthropic = provider.URL, provider.URL
	store := rltest.New(t, `{name: llm-pro, limits: [{name: tokens, rate: 6000, per: 1m}]}
---
{name: llm-team, limits: [{name: tokens, rate: 1000, per: 1m, headroom: 20%}]}
---
{name: llm-org, limits: [{name: dollars, algorithm: fixed_window, rate: 100000, per: month}]}`).Client()
	meter := &rlcost.Transport{Client: store, Price: cfg.price}
	routes, err := cfg.routes(meter)
	testutil.Must(t, err)
	for _, step := range [][2]string{
		{"jobs", "usage"}, {"jobs", "usage"}, {"jobs", "llm-team"}, {"ann", "usage"}, {"ann", "llm-team"},
	} {
		w := httptest.NewRecorder()
		r := httptest.NewRequest("POST", openAIPath, strings.NewReader(`{"model":"gpt-4o","max_tokens":100}`))
		r.Header.Set("Authorization", "Bearer sk-change-me-"+step[0])
		routes.ServeHTTP(w, r)
		meter.Wait()
		testutil.Contains(t, "the response to "+step[0], w.Body.String(), step[1])
	}
	org, err := store.Peek(t.Context(), "llm-org", "{globex}")
	testutil.Must(t, err)
	testutil.Equal(t, "the organization's microdollars", org.Used, 3*2500)
}

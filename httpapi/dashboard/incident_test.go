package dashboard_test

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/config"
	"github.com/rlstore/rlstore/server/servertest"
)

var latencyFigures = regexp.MustCompile(`Median latency, last minute [\d.,]+ ms 99th percentile, last minute [\d.,]+ ms`)

func TestTheOverviewHasTheLatencyOfEachProtocol(t *testing.T) {
	for name, take := range map[string]func(f *fixture, redisAddr string){
		"stream": func(f *fixture, _ string) { f.take("api", "k", 1) },
		"json": func(f *fixture, _ string) {
			f.send("POST /v1/take", `{"policy":"api","key":"k"}`, "Content-Type", api.MediaJSON)
		},
		"redis": func(f *fixture, addr string) {
			c := redis.NewClient(&redis.Options{Addr: addr})
			defer c.Close()
			testutil.Must(f.t, c.Do(f.t.Context(), "RL.TAKE", "api", "k").Err())
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cfg := config.Config{RedisAddr: process.FreeAddr()}
			f := &fixture{t: t, nodes: servertest.Start(t, 1, cfg)}
			f.Client = servertest.Client(t, f.nodes[0])
			f.put("api", "limits: [{rate: 3, per: 1h}]")
			_, page := f.send("GET /ui/", "")
			testutil.Contains(t, "the page without takes", textOf(page), "Median latency, last minute –")
			take(f, cfg.RedisAddr)
			testutil.Eventually(t, "the page has a latency", func() bool {
				_, page := f.send("GET /ui/?period=5m", "")
				return latencyFigures.MatchString(textOf(page))
			})
		})
	}
}

func TestOnlyThoseWhoAskAboutTheWholeClusterGetItsLatency(t *testing.T) {
	f := newFixture(t, 1, config.Config{})
	tenant := f.token(api.RoleRead, "shop")
	for _, tc := range []struct {
		query, token string
		want         bool
	}{
		{"include=latency", rootToken, true}, {"", rootToken, false},
		{"include=latency&policy=shop/api", rootToken, false}, {"include=latency", tenant, false},
	} {
		resp, body := f.send("GET /v1/traffic?"+tc.query, "", "Authorization", "Bearer "+tc.token)
		testutil.Equal(t, "the status", resp.StatusCode, http.StatusOK)
		testutil.Equal(t, "latency in "+body, strings.Contains(body, `"latency":[`), tc.want)
		testutil.Equal(t, "failures in "+body, strings.Contains(body, `"failed":[`), tc.want)
	}
}

func TestAKeysPageSaysWhatWasEditedSinceADenial(t *testing.T) {
	f := newFixture(t, 1, config.Config{})
	const document = "limits: [{rate: 1, per: 24h}]"
	ban := func(policy string, keys ...string) {
		for _, key := range keys {
			f.override(policy, api.Override{Key: key, Action: api.ActionBan})
		}
	}
	others := strings.Fields("a b c d e f g h i j k l m n o p q r s t u")
	for i, tc := range []struct {
		edit func(policy string)
		want string
	}{
		{func(string) {}, "no edits"},
		{func(p string) { ban(p, others[:19]...) }, "no edits"},
		{func(p string) { f.put(p, "limits: [{rate: 2, per: 24h}]") }, "the policy was edited"},
		{func(p string) { ban(p, "user*") }, "the key's override or ban was edited"},
		{func(p string) { ban(p, append([]string{"user*"}, others...)...) },
			"the history of overrides doesn't reach back that far"},
		{func(p string) {
			edit := api.OverrideEdit{Put: []api.Override{{Key: "a", Action: "allow"}, {Key: "b", Action: "allow"}}}
			_, err := f.EditOverrides(t.Context(), p, edit)
			testutil.Must(t, err)
		}, "overrides have expired or were edited in a batch, maybe the key's"},
		{func(p string) { testutil.Must(t, f.DeletePolicy(t.Context(), p, client.Force())) }, "the policy was deleted"},
	} {
		policy, key := fmt.Sprint("p", i), fmt.Sprint("user", i)
		f.put(policy, document)
		ban(policy, "earlier")
		f.take(policy, key, 1)
		d, err := f.Take(t.Context(), policy, key, 1)
		testutil.Must(t, err)
		tc.edit(policy)
		want := fmt.Sprintf("Source: store. Revision %d. Since then: %s.", d.PolicyRevision, tc.want)
		for _, page := range []string{"/ui/key?key=", "/ui/denials?key="} {
			testutil.Contains(t, page+key, textOf(f.page(page+key)), want)
		}
	}
}

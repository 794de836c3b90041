package server_test

import (
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server"
	"github.com/rlstore/rlstore/server/config"
	"github.com/rlstore/rlstore/server/servertest"
)

func scrape(t *testing.T, node *server.Server) string {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, node.HTTPURL()+"/metrics", nil)
	testutil.Must(t, err)
	req.Close = true
	resp, err := http.DefaultTransport.RoundTrip(req)
	testutil.Must(t, err)
	defer resp.Body.Close()
	metrics, err := io.ReadAll(resp.Body)
	testutil.Must(t, err)
	return string(metrics)
}

func TestAnIdlePolicyHasTheSeriesForItsDenials(t *testing.T) {
	t.Parallel()
	ctx, node := t.Context(), servertest.Start(t, 1, config.Config{})[0]
	c := servertest.Client(t, node)
	const limits = "limits: [{rate: 5, per: 1s}]\n"
	cases := map[string]struct{ doc, want string }{
		"strict": {limits, "denied/store"},
		"shadow": {limits + "enforcement: shadow", "denied/store shadowed/store"},
		"trial": {
			"limits: [{name: a, rate: 5, per: 1s}, {name: b, rate: 9, per: 1m, enforcement: shadow}]",
			"denied/store shadowed/store",
		},
		"leased":    {limits + "mode: leased", "denied/lease denied/store"},
		"auto":      {limits + "mode: auto", "denied/lease denied/store"},
		"soft":      {limits + "mode: soft", "denied/soft denied/store"},
		"remembers": {limits + "remember_denials: 1s", "denied/remembered denied/store"},
		"bans":      {limits, "denied/override denied/store"},
		"site":      {limits + "check: {key: [header:X-Key]}\nanonymous: {" + limits + "}", "denied/store"},
	}
	for name, tc := range cases {
		_, err := c.PutPolicyYAML(ctx, name, []byte(tc.doc))
		testutil.Must(t, err)
	}
	_, err := c.PutOverride(ctx, "bans", api.Override{Key: "k", Action: api.ActionBan})
	testutil.Must(t, err)

	metrics := scrape(t, node)
	zerosOf := func(policy string) string {
		var series []string
		pattern := `\{policy="` + regexp.QuoteMeta(policy) + `",result="(\w+)",source="(\w+)"\} 0\n`
		for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(metrics, -1) {
			series = append(series, match[1]+"/"+match[2])
		}
		return strings.Join(series, " ")
	}
	for name, tc := range cases {
		testutil.Equal(t, "the series of "+name, zerosOf(name), tc.want)
	}
	testutil.Equal(t, "the series of an anonymous part", zerosOf(api.Anonymous("site")), "denied/store")
}

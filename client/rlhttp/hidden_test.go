package rlhttp_test

import (
	"fmt"
	"io"
	"net/http"
	"testing"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rlhttp"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestNoHeaderDescribesAHiddenPolicy(t *testing.T) {
	const policies = `
{name: site, limits: [{name: all, rate: 100, per: 1h}], headers: [x-ratelimit]}
---
{name: login, limits: [{name: tries, rate: 1, per: 1h}], headers: [none]}`
	also := rlhttp.WithOptions(func(*http.Request) []client.TakeOption {
		return []client.TakeOption{client.Also("login", caller)}
	})
	for name, protect := range map[string]func(*client.Client) http.Handler{
		"in order":    func(c *client.Client) http.Handler { return rlhttp.New(c, "site")(rlhttp.New(c, "login")(hello)) },
		"as a budget": func(c *client.Client) http.Handler { return rlhttp.New(c, "site", also)(hello) },
	} {
		t.Run(name, func(t *testing.T) {
			h := protect(rltest.New(t, policies).Client())
			allowed, denied := get(h), get(h)
			for _, r := range []*http.Response{allowed, denied} {
				shown := fmt.Sprint(rawHeader(r.Header, "RateLimit-Policy"), rawHeader(r.Header, "X-RateLimit-Limit"))
				testutil.Equal(t, "the limits", shown, `["all";q=100;w=3600] [100]`)
			}
			testutil.Equal(t, "Retry-After", denied.Header.Get("Retry-After"), "3600")
			body, err := io.ReadAll(denied.Body)
			testutil.Must(t, err)
			testutil.Contains(t, "the body", string(body), `"violated-policies":["tries"]`)
		})
	}
}

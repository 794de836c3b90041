package client_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/testutil"
)

// scriptedClient returns a client whose requests are answered by f. lastRequest returns the last request.
func scriptedClient(t *testing.T, f func(r *http.Request) (status int, answer any)) (c *client.Client, lastRequest func() string) {
	var last string
	store := &fake{local: map[string]http.Handler{"store": http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			t.Error(err)
		}
		last = fmt.Sprintf("%s %s %s%s %s", r.Method, r.URL.RequestURI(), r.Header.Get(api.HeaderAuthor), r.Header.Get("If-Match"), body)
		status, answer := f(r)
		if p, ok := answer.(*api.Problem); ok {
			writeProblem(w, p)
			return
		}
		w.WriteHeader(status)
		if answer != nil {
			if err := json.NewEncoder(w).Encode(answer); err != nil {
				t.Error(err)
			}
		}
	})}}
	c = newClient(t, []string{"http://store"}, withTransport(store))
	return c, func() string { return last }
}

func TestOverridesReadsAllPages(t *testing.T) {
	c, _ := scriptedClient(t, func(r *http.Request) (int, any) {
		page := api.OverrideList{Policy: "p", Total: 5}
		first := map[string]int{"": 0, "k1*": 2, "k3*": 4}[r.URL.Query().Get("after")]
		for i := first; i < min(first+2, 5); i++ {
			page.Overrides = append(page.Overrides, api.Override{Key: fmt.Sprintf("k%d*", i)})
		}
		if first < 4 {
			page.After = page.Overrides[1].Key
		}
		return 200, page
	})
	list, err := c.Overrides(t.Context(), "p")
	if err != nil || len(list) != 5 || list[4].Key != "k4*" {
		t.Errorf("got %+v, %v; want 5 overrides, up to k4*", list, err)
	}
}

func TestAdminCallsSendTheRightRequests(t *testing.T) {
	c, lastRequest := scriptedClient(t, func(r *http.Request) (int, any) {
		if r.Method == "DELETE" {
			return 204, nil
		}
		return 200, map[string]any{}
	})
	who, why := client.Author("ann"), client.Reason("a trial")
	for want, call := range map[string]func() error{
		`PUT /v1/policies/ns/p/overrides ann"7" {"key":"vip:*","limits":null,"reason":"a trial","ttl":"1h"}`: func() error {
			_, err := c.PutOverride(t.Context(), "ns/p", api.Override{
				Key: "vip:*", TTL: api.Duration(time.Hour), ExpiresInMS: 7,
			}, who, why, client.IfMatch(7))
			return err
		},
		`DELETE /v1/policies/p/overrides?key=vip%3A%2A&reason=a+trial ann `: func() error {
			return c.DeleteOverride(t.Context(), "p", "vip:*", who, why)
		},
		`POST /v1/policies/p/revert?reason=a+trial ann {"revision":3}`: func() error {
			_, err := c.Revert(t.Context(), "p", 3, who, why)
			return err
		},
		`PUT /v1/cluster/enforcement?reason=a+trial ann {"enforcement":"shadow"}`: func() error {
			_, err := c.SetEnforcement(t.Context(), api.EnforcementShadow, who, why)
			return err
		},
		`GET /v1/policies/p/revisions  `: func() error {
			_, err := c.Revisions(t.Context(), "p")
			return err
		},
		`GET /v1/cluster/enforcement  `: func() error {
			_, err := c.Enforcement(t.Context())
			return err
		},
		`GET /v1/top?by=taken&n=3  `: func() error {
			_, err := c.Top(t.Context(), api.TopTaken, 3)
			return err
		},
		`POST /v1/explain  {"policy":"p","key":"k","cost":2}`: func() error {
			_, err := c.Explain(t.Context(), "p", "k", 2)
			return err
		},
	} {
		if err := call(); err != nil || lastRequest() != want {
			t.Errorf("sent %s, want %s: %v", lastRequest(), want, err)
		}
	}
}

func TestTokensNamedWithDotsCanBeRevoked(t *testing.T) {
	c := rltest.New(t, apiPolicy).Client()
	for _, name := range []string{".", "..", "a.b"} {
		if _, err := c.CreateToken(t.Context(), api.NewToken{Name: name, Role: api.Roles[0]}); err != nil {
			t.Fatal(err)
		}
		if err := c.RevokeToken(t.Context(), name); err != nil {
			t.Errorf("revoking %q: %v", name, err)
		}
	}
}

func TestAListOfPoliciesMayBeLargerThanARequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		policy := api.Policy{Name: "p", HotKeys: slices.Repeat([]string{strings.Repeat("k", api.MaxKey)}, 64)}
		c, _ := scriptedClient(t, func(*http.Request) (int, any) {
			return 200, api.PolicyList{Policies: slices.Repeat([]api.Policy{policy}, 130)}
		})
		list, err := c.Policies(t.Context())
		testutil.Must(t, err)
		testutil.Equal(t, "policies", len(list.Policies), 130)
	})
}

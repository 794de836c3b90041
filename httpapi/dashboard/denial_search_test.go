package dashboard_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/config"
)

func TestTheDenialFilterFindsTheLikelyResult(t *testing.T) {
	f := newFixture(t, 1, config.Config{})
	for _, key := range []string{"{acme}k1", "spaced "} {
		f.take("shop/api", key, 3)
		f.take("shop/api", key, 1)
	}
	testutil.Must(t, f.DeletePolicy(t.Context(), "bank/api"))
	for query, key := range map[string]string{
		"policy=Shop/API": "user:42", "policy=+shop/api+": "user:42", "policy=bank/api": "secret:7",
		"tag={acme}": "{acme}k1", "tag=+{acme}*": "{acme}k1", "key=spaced+": "spaced",
		"until=" + time.Now().UTC().Format("2006-01-02T15:04"): "user:42",
	} {
		wantInOrder(t, textOf(f.page("/ui/denials?"+query)), "Reason", key, "daily had")
	}
	f.leadsTo("GET /ui/denials?key=user:42+", "", "<b>daily</b> had")
	f.leadsTo("GET /ui/denials?tag=+acme", "", "{acme}k1")
	f.page("/ui/denials?policy=inline", "No denials found")
	f.page("/ui/denials?policy=shop/api:anonymous", "No denials found")
}

func TestTheDenialFilterShowsAMistakeBesideItsField(t *testing.T) {
	f := newFixture(t, 1, config.Config{})
	cookie := f.login(f.token(api.RoleRead, "shop"))
	mistake := regexp.MustCompile(`name="(\w+)" value="[^"]+"[^>]*></label><p class="notice bad error"[^>]*>([^<]*)`)
	for _, tt := range []struct{ query, field, text string }{
		{"policy=shop/apu", "policy", "There is no policy"},
		{"policy=shop/a+b", "policy", "Invalid policy name"},
		{"policy=bank/api", "policy", "namespaces"},
		{"tag=acme*", "tag", "must not contain"},
		{"since=yesterday", "since", "Enter a time"},
		{"since=2999-01-01T00:00", "since", "in the future"},
		{"since=2020-01-02T00:00&until=2020-01-01T00:00", "until", "ends before it starts"},
	} {
		resp, page := f.send("GET /ui/denials?"+tt.query, "", "Cookie", cookie)
		testutil.Between(t, "the status for "+tt.query, resp.StatusCode, 400, 404)
		found := mistake.FindStringSubmatch(page)
		if found == nil {
			t.Fatalf("%s: no field has an error:\n%s", tt.query, page)
		}
		testutil.Equal(t, "the field for "+tt.query, found[1], tt.field)
		testutil.Contains(t, tt.query, found[2], tt.text)
		wantWithout(t, page, "No denials found")
	}
}

func TestTheDenialFilterTriesAnotherCase(t *testing.T) {
	f := newFixture(t, 1, config.Config{})
	f.take("shop/api", "{acme}k1", 3)
	f.take("shop/api", "{acme}k1", 1)
	for _, query := range []string{"key=User:42", "key=USER:42+", "tag=Acme", "tag={ACME}", "key={Acme}k1&tag=Acme"} {
		page := f.open("/ui/denials?policy=shop/api&" + query)
		wantInOrder(t, textOf(page), "You entered the", "daily had")
		testutil.Contains(t, "the exact search", f.exactPage(page), "No denials found", `value="shop/api"`)
	}
	testutil.Contains(t, "a tag as the key", f.open("/ui/denials?key=Acme"), `name="tag" value="acme"`, "{acme}k1")
	f.take("shop/api", "User:42", 1)
	f.page("/ui/denials?key=User:42", "No denials found")
}

// takeMany sends the takes of n keys, which are numbered after a prefix, some times each.
func (f *fixture) takeMany(policy, prefix string, n, times int) {
	f.t.Helper()
	var takes []client.Request
	for i := range n {
		takes = append(takes, client.Request{Policy: policy, Key: fmt.Sprint(prefix, i)})
	}
	for range times {
		for batch := range slices.Chunk(takes, 500) {
			_, err := f.TakeBatch(f.t.Context(), batch)
			testutil.Must(f.t, err)
		}
	}
}

func TestDenialsCanShowTheMostDeniedKeys(t *testing.T) {
	f := newFixture(t, 1, config.Config{})
	f.takeMany("shop/api", "worst", 1, 33)
	testutil.Eventually(t, "the worst key is no longer among the newest", func() bool {
		f.takeMany("shop/api", "other", 150, 1)
		return !strings.Contains(f.page("/ui/denials"), "worst0")
	})
	page := f.follow("/ui/find?in=denials", "key=&by=count")
	wantInOrder(t, page, "Count", "worst0", " 30 ", "other", "There may be more rows")
}

func TestRealDenialsAreFoundBehindManyShadowOnes(t *testing.T) {
	f := newFixture(t, 1, config.Config{})
	f.put("trial", "{limits: [{rate: 1, per: 24h}], enforcement: shadow}")
	f.takeMany("trial", "served", api.MaxDenials+50, 2)
	wantWithout(t, f.page("/ui/denials?real=true", "user:42"), "served", "more rows")
}

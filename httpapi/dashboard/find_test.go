package dashboard_test

import (
	"bytes"
	"html"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/util/keyhash"
	"github.com/rlstore/rlstore/server/config"
)

// search enters text in a field of a page, and submits its form as a browser would. It doesn't follow redirects.
func (f *fixture) search(path, field, text, button string) (location, page string) {
	f.t.Helper()
	page = f.page(path)
	if path != "/ui/" { // skip the header's search box
		_, page, _ = strings.Cut(page, "<main")
	}
	before, _, _ := strings.Cut(page, `name="`+field+`"`)
	tag := regexp.MustCompile(`^<form method="post" action="([^"]*)"`).FindStringSubmatch(
		before[strings.LastIndex(before, "<form"):])
	if tag == nil {
		f.t.Fatalf("the form with %s in %s doesn't POST", field, path)
	}
	form := url.Values{field: {text}}
	if strings.HasPrefix(path, "/ui/usage") {
		form.Set("policy", "plain")
	}
	resp, page := f.send("POST "+html.UnescapeString(tag[1]), form.Encode()+button, "Cookie", f.login(rootToken))
	return resp.Header.Get("Location"), page
}

func filesContain(t *testing.T, dir, text string) (found bool) {
	testutil.Must(t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
		content, _ := os.ReadFile(path) // directories have none
		found = found || bytes.Contains(content, []byte(text))
		return nil
	}))
	return found
}

func TestAPastedSecretReachesNoURLAndNoFile(t *testing.T) {
	f := newFixture(t, 1, config.Config{})
	dir := filepath.Dir(t.TempDir()) // it has all of this test's directories, including the node's
	f.put("plain", "{limits: [{rate: 9, per: 24h, headroom: 50%}]}")
	f.put("saas", saas)
	bearer, hash := keyhash.Of("Bearer sk_token"), keyhash.Of("sk_named")
	f.take("plain", bearer, 1)
	f.override("saas", api.Override{Key: hash, Plan: "pro"})
	for _, form := range []struct{ path, field string }{
		{"/ui/", "key"}, {"/ui/search", "contains"}, {"/ui/denials", "key"}, {"/ui/denials", "tag"},
		{"/ui/usage?policy=plain", "search"}, {"/ui/usage?policy=plain&prefix=a", "prefix"},
	} {
		for text, want := range map[string]string{"sk_token": bearer, "bearer sk_token ": bearer, "sk_named": hash} {
			location, _ := f.search(form.path, form.field, text, "")
			testutil.Equal(t, "the page for "+text, location, "/ui/key?hashed=true&key="+want)
		}
		location, page := f.search(form.path, form.field, "sk_idle", "")
		testutil.Equal(t, "the redirect for an idle key", location, "")
		testutil.Contains(t, "the choice", page, keyhash.Of("sk_idle"), keyhash.OfBearer("sk_idle"), "the text itself")
		wantWithout(t, page, "=sk_idle", "Incomplete")

		for text, button := range map[string]string{"ser:4": "", "sk_chosen": confirmed} {
			location, _ = f.search(form.path, form.field, text, button)
			testutil.Contains(t, "the results", location, form.field+"="+url.QueryEscape(text))
			wantWithout(t, location, "force")
		}
	}
	testutil.Equal(t, "the files have a key that was used", filesContain(t, dir, bearer), true)
	testutil.Equal(t, "the files have a secret", filesContain(t, dir, "sk_"), false)
}

func TestASearchFindsKeysWithoutUsage(t *testing.T) {
	f := newFixture(t, 1, config.Config{})
	f.put("saas", saas)
	f.follow("/ui/key?policy=saas&key=prepaid", "action=credit&id=a&amount=5")
	testutil.Must(t, f.Pause(t.Context(), "saas", "paused", time.Hour))
	for _, key := range []string{"prepaid", "paused", "192.0.2.1"} {
		path, _ := f.find(key)
		testutil.Equal(t, "the page", path, "/ui/key?key="+key)
	}
}

func TestAProxyThatReplacesTheHostGetsAdvice(t *testing.T) {
	f := newFixture(t, 1, config.Config{})
	form, origin := "token="+url.QueryEscape(rootToken), "http://limits.example"
	resp, page := f.send("POST /ui/login", form, "Origin", origin)
	testutil.Equal(t, "the status", resp.StatusCode, http.StatusForbidden)
	testutil.Contains(t, "the page", textOf(page), origin, "proxy_set_header Host $http_host")
	resp, _ = f.send("POST /ui/login", form, "Origin", origin, "Host", "limits.example")
	testutil.Equal(t, "the status with that header", resp.StatusCode, http.StatusSeeOther)
	resp, _ = f.send("POST /ui/find?in=usage", "policy=api", "Origin", origin)
	testutil.Equal(t, "the status of a filter, which only reads", resp.StatusCode, http.StatusSeeOther)
}

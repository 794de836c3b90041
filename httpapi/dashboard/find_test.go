package dashboard_test

import (
	"bytes"
	"html"
	"io"
	"io/fs"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/http/httputil"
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
	f.put("plain", `limits: [{name: day, rate: 9, per: 24h, headroom: 50%},
  {name: month, rate: 90, per: month, keep: 1}]`)
	f.put("saas", saas)
	bearer, hash := keyhash.Of("Bearer sk_token"), keyhash.Of("sk_named")
	f.take("plain", bearer, 1)
	f.override("saas", api.Override{Key: hash, Plan: "pro"})
	for _, form := range []struct{ path, field string }{
		{"/ui/", "key"}, {"/ui/search", "contains"}, {"/ui/denials", "key"}, {"/ui/denials", "tag"},
		{"/ui/usage?policy=plain", "search"}, {"/ui/usage?policy=plain&prefix=a", "prefix"},
	} {
		for text, want := range map[string]string{
			"sk_token": "bearer&key=" + bearer, "bearer sk_token ": "true&key=" + bearer, "sk_named": "key&key=" + hash,
		} {
			location, _ := f.search(form.path, form.field, text, "")
			testutil.Equal(t, "the page for "+text, location, "/ui/key?hashed="+want)
		}
		location, page := f.search(form.path, form.field, "sk_idle", "")
		testutil.Equal(t, "the redirect for an idle key", location, "")
		if strings.HasPrefix(form.path, "/ui/usage") {
			testutil.Contains(t, "the empty table", page, `value="sk_idle"`, "No usage matches")
		} else {
			wantInOrder(t, page, keyhash.Of("sk_idle"), keyhash.OfBearer("sk_idle"), "the text itself")
		}
		wantWithout(t, page, "=sk_idle", "Incomplete", "never used")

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

// linkTo returns the target of the first link whose text matches a pattern.
func linkTo(t *testing.T, page, text string) string {
	t.Helper()
	link := regexp.MustCompile(`href="(/ui/key[^"]*)">` + text).FindStringSubmatch(page)
	if link == nil {
		t.Fatalf("there is no link with %q in:\n%s", text, page)
	}
	return html.UnescapeString(link[1])
}

// newHashingFixture has a policy for each way to hash a key.
func newHashingFixture(t *testing.T) *fixture {
	f := newFixture(t, 1, config.Config{})
	const limits = "limits: [{rate: 9, per: 24h}]"
	f.put("auth", limits+"\ncheck: {key: ['secret:Authorization']}")
	f.put("header", limits+"\ncheck: {key: ['secret:X-Api-Key']}")
	f.put("middleware", limits)
	return f
}

func TestTheFirstHashOfAnIdleKeyReachesItsHolder(t *testing.T) {
	f := newHashingFixture(t)
	_, choice := f.search("/ui/", "key", "sk_idle", "")
	page := f.page(linkTo(t, choice, "Look up its hash"))
	wantWithout(t, page, "policy=header", "count here")
	f.follow(linkTo(t, page, "auth<"), "action=ban")
	resp, _ := f.send("GET /v1/check/auth", "", "Authorization", "Bearer sk_idle", api.HeaderToken, rootToken,
		"X-Forwarded-For", "192.0.2.1")
	testutil.Equal(t, "the holder's status", resp.StatusCode, http.StatusTooManyRequests)
}

func TestAHashLeadsOnlyToThePoliciesThatCanCountUnderIt(t *testing.T) {
	f := newHashingFixture(t)
	_, choice := f.search("/ui/", "key", "sk_idle", "")
	page := f.page(linkTo(t, choice, "Look up its hash<"), "policy=header", "leaves out auth")
	wantWithout(t, page, "policy=auth")
	page = f.page(linkTo(t, page, "middleware<"))
	wantWithout(t, page, "policy=auth")
	action := regexp.MustCompile(`action="(/ui/key[^"]*)"`).FindStringSubmatch(page)[1]
	wantInOrder(t, f.follow(html.UnescapeString(action), "action=ban"), "banned in middleware", "leaves out auth")

	f.override("auth", api.Override{Key: keyhash.Of("sk_mistaken"), Action: api.ActionBan})
	location, _ := f.search("/ui/", "key", "sk_mistaken", "")
	testutil.Equal(t, "the page after a ban of the wrong hash", location, "")
	f.page("/ui/key?hashed=key&key="+keyhash.Of("sk_mistaken"), "Lift ban")

	f.take("auth", keyhash.OfBearer("sk_both"), 1)
	f.take("header", keyhash.Of("sk_both"), 9)
	location, _ = f.search("/ui/", "key", "sk_both", "")
	wantInOrder(t, textOf(f.page(linkTo(t, f.page(location), "Its other hash"))), "header denied")

	f.take("auth", keyhash.Of("sk_bare"), 1) // its holder sends Authorization without a scheme
	_, text := f.find("sk_bare")
	wantInOrder(t, text, keyhash.Of("sk_bare"), "auth allowed", "Ban this key")
}

func TestACustomersPageKeepsAPastedSecretOutOfTheURL(t *testing.T) {
	f := newHashingFixture(t)
	f.take("middleware", "{acme}", 1)
	location, page := f.search("/ui/customer?tag=acme", "key", "{acme}sk_idle", "")
	testutil.Equal(t, "the redirect", location, "")
	testutil.Contains(t, "the choice", page, keyhash.Of("{acme}sk_idle"), "the text itself")
}

func TestALoginThroughAPlainProxyToATLSNodeSaysToUseHTTPS(t *testing.T) {
	t.Parallel()
	node := httptest.NewTLSServer(dashboardOver(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, "{}")
	})))
	defer node.Close()
	target, _ := url.Parse(node.URL)
	forward := httputil.NewSingleHostReverseProxy(target)
	forward.Transport = node.Client().Transport
	proxy := httptest.NewServer(forward)
	defer proxy.Close()
	logIn := func(jar http.CookieJar) (path, page string) {
		req, _ := http.NewRequest(http.MethodPost, proxy.URL+"/ui/login?next=/ui/denials", nil)
		req.Header.Set("Origin", proxy.URL)
		resp, err := (&http.Client{Jar: jar}).Do(req)
		testutil.Must(t, err)
		defer resp.Body.Close()
		body, _ := io.ReadAll(resp.Body)
		return resp.Request.URL.Path, string(body)
	}
	_, page := logIn(nil)
	testutil.Contains(t, "the page without the cookie", page, "with HTTPS", `name="next" value="/ui/denials"`)
	jar, _ := cookiejar.New(nil) // like browsers, it keeps a Secure cookie from localhost
	path, _ := logIn(jar)
	testutil.Equal(t, "the page with the cookie", path, "/ui/denials")
}

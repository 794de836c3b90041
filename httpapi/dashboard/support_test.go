package dashboard_test

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/util/keyhash"
	"github.com/rlstore/rlstore/server/config"
	"github.com/rlstore/rlstore/server/servertest"
)

// yearly has a window of 52 weeks, which hardly ever ends during a test.
const yearly = "limits: [{name: year, algorithm: fixed_window, rate: 2000, per: 8736h, keep: 3, unit: calls}]"

func TestSupportPages(t *testing.T) {
	shared := newFixture(t, 1, config.Config{})
	for name, check := range map[string]func(*testing.T, *fixture){
		"reset":       checkAResetAsksFirstAndKeepsUsage,
		"secret":      checkASecretLeadsToItsHash,
		"unblock":     checkUnblockEndsOnlyTheBlock,
		"search":      checkKeysAreFoundByAPartOfTheirName,
		"unseen":      checkAnUnseenKeyHasNoTokensToShow,
		"bars":        checkBarsShowWhatIsUsed,
		"numbers":     checkNumbersHaveOneFormat,
		"webhooks":    checkWaitingWebhooksShow,
		"first use":   checkAFirstUseWindowIsDescribed,
		"billing":     checkSupportChangesPlansAndAddsCredits,
		"customer":    checkATagShowsTheWholeCustomer,
		"debts":       checkDebtsAreExplained,
		"unconfirmed": checkUnconfirmedTokensShow,
	} {
		t.Run(name, func(t *testing.T) { check(t, &fixture{t, shared.Client, shared.nodes}) })
	}
}

func (f *fixture) put(policy, doc string) {
	f.t.Helper()
	_, err := f.PutPolicyYAML(f.t.Context(), policy, []byte(doc))
	testutil.Must(f.t, err)
}

func (f *fixture) take(policy, key string, cost int64, opts ...client.TakeOption) {
	f.t.Helper()
	_, err := f.Take(f.t.Context(), policy, key, cost, opts...)
	testutil.Must(f.t, err)
}

// page checks that a page has all the parts, and returns it.
func (f *fixture) page(path string, parts ...string) string {
	f.t.Helper()
	resp, body := f.send("GET "+path, "", "Cookie", f.login(rootToken))
	testutil.Equal(f.t, "the status of "+path, resp.StatusCode, http.StatusOK)
	testutil.Contains(f.t, path, body, parts...)
	return body
}

func (f *fixture) submit(path, form string, wantStatus int) string {
	f.t.Helper()
	resp, body := f.send("POST "+path, form, "Cookie", f.login(rootToken))
	testutil.Equal(f.t, "the status after "+form, resp.StatusCode, wantStatus)
	return body
}

func wantWithout(t *testing.T, page string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if strings.Contains(page, part) {
			t.Errorf("the page has %q:\n%s", part, page)
		}
	}
}

func checkAResetAsksFirstAndKeepsUsage(t *testing.T, f *fixture) {
	f.put("reset", yearly)
	f.take("reset", "ann", 1800)
	const page = "/ui/key?policy=reset&key=ann"
	testutil.Contains(t, "the question", f.submit(page, "action=reset", http.StatusOK), "Its usage stays", "Cancel")
	f.page(page, "1,800 used, 200 of 2,000 calls left")
	f.submit(page, "action=reset&confirmed=true", http.StatusSeeOther)
	f.page(page, "1,800 used, 2,000 of 2,000 calls left", "1,800 calls no longer count against the limit")

	question := f.submit("/ui/key?policy=shop/api&key=user:42", "action=reset", http.StatusOK)
	testutil.Contains(t, "the question for a policy without keep", question, "its usage starts again from 0")
}

func checkUnblockEndsOnlyTheBlock(t *testing.T, f *fixture) {
	f.put("unblock", "block_for: 48h\n"+yearly)
	f.take("unblock", "bob", 1500)
	const page, button = "/ui/key?policy=unblock&key=bob", `value="unblock"`
	wantWithout(t, f.page(page), button)
	f.take("unblock", "bob", 1500)
	_, forReader := f.send("GET "+page, "", "Cookie", f.login(f.token(api.RoleRead)))
	wantWithout(t, forReader, button)
	f.page(page, "blocked for another", button)
	f.submit(page, "action=unblock", http.StatusSeeOther)
	wantWithout(t, f.page(page, "The next take would be allowed", "1,500 used, 500 of"), button)
}

func checkASecretLeadsToItsHash(t *testing.T, f *fixture) {
	f.put("hashed", yearly)
	hash := keyhash.Of("sk_live_1")
	f.take("hashed", hash, 7)
	hashPage := "/ui/key?hashed=key&key=" + hash
	for _, tt := range []struct{ request, form, want string }{
		{"POST /ui/find", "key=sk_live_1", hashPage},
		{"POST /ui/find", "key=sk_live_2", ""},
		{"GET /ui/key?key=sk_live_1", "", hashPage},
		{"GET /ui/search?contains=sk_live_1", "", hashPage},
	} {
		resp, _ := f.send(tt.request, tt.form, "Cookie", f.login(rootToken))
		testutil.Equal(t, "the page after "+tt.request, resp.Header.Get("Location"), tt.want)
	}
	f.page(hashPage, "the hash of the key that you entered", "7 used")
}

func checkKeysAreFoundByAPartOfTheirName(t *testing.T, f *fixture) {
	f.put("search/kept", yearly)
	f.put("search/quick", "limits: [{rate: 1000000, per: 1s}]")
	_, err := f.ImportUsage(t.Context(), api.UsageImport{Policy: "search/kept", Usage: []api.UsageRow{
		{Key: "{Hooli}", Used: 5}, {Key: "{piper}", Used: 5},
	}})
	testutil.Must(t, err)
	edit := api.OverrideEdit{Put: []api.Override{{Key: "hooli*", Action: api.ActionAllow}}}
	for i := range 999 { // so that the next one is on the second page
		edit.Put = append(edit.Put, api.Override{Key: fmt.Sprint("k", i), Action: api.ActionAllow})
	}
	_, err = f.EditOverrides(t.Context(), "search/quick", edit)
	testutil.Must(t, err)
	_, err = f.PutOverride(t.Context(), "search/quick", api.Override{Key: "new-hooli", Action: api.ActionDeny})
	testutil.Must(t, err)
	f.take("search/quick", "{hooli}gavin", 1)

	row := regexp.MustCompile(`>([^<]*)</a></bdi><td class="name">([^<]*)<td class="wide muted">(.*?)(?:<tr>|\n)`)
	found := func(path string, parts ...string) (rows string) {
		for _, m := range row.FindAllStringSubmatch(strings.ReplaceAll(f.page(path, parts...), "<tr>", "\n"), -1) {
			rows += fmt.Sprintf("%s in %s (%s); ", m[1], m[2], m[3])
		}
		return rows
	}
	const kept = "{Hooli} in search/kept (usage); "
	const all = kept + "new-hooli in search/quick (overrides); {hooli}gavin in search/quick (recent takes); "
	testutil.Eventually(t, "the bucket refills", func() bool { return found("/ui/search?contains=HOOLI") == all })
	others := found("/ui/key?key=hooli", "No record of this exact key", "{hooli}gavin") // that is among the keys with the tag
	testutil.Equal(t, "the other matches of a look-up", others, kept+"new-hooli in search/quick (overrides); ")
	testutil.Equal(t, "the matches in one policy", found("/ui/search?contains=hooli&policy=search/kept"), kept)
	testutil.Contains(t, "the matches", found("/ui/search?contains=secret"), "secret:7 in bank/api", "denials")
	f.page("/ui/search?contains=k&policy=search/quick", "More keys may match")
	wantWithout(t, f.page("/ui/usage?policy=search/kept&search=hooli", "{Hooli}"), "piper")
	wantWithout(t, f.page("/ui/key?key={Hooli}", "5 used", "Find similar keys"), "No record of this exact key")
}

func checkAnUnseenKeyHasNoTokensToShow(t *testing.T, f *fixture) {
	f.put("unseen", "limits: [{rate: 1000000, per: 1s}]\npool: [{rate: 9, per: 8760h}]")
	f.take("unseen", "refilled", 1)
	for path, want := range map[string]string{
		"/ui/key?key=nobody":               "No matching key was found",
		"/ui/key?key=nobody&policy=unseen": "There is no record that the key was used in this policy",
	} {
		wantWithout(t, f.page(path, want, "There is no record of this key in"), "all its tokens", " left", "Reset")
	}
	wantWithout(t, f.page("/ui/key?key=refilled", "8 of 9 left"), "No record", "no record that")
}

func checkBarsShowWhatIsUsed(t *testing.T, f *fixture) {
	f.put("bars", yearly)
	bars := regexp.MustCompile(`<progress[^>]*>`)
	for key, tt := range map[string]struct {
		cost int64
		want string
	}{
		"some": {500, `<progress value="500" max="2000"`},
		"most": {2000, `<progress class="bad" value="2000" max="2000"`},
	} {
		f.take("bars", key, tt.cost)
		for _, path := range []string{"/ui/key?key=" + key, "/ui/usage?policy=bars&search=" + key} {
			for _, bar := range bars.FindAllString(f.page(path, tt.want), -1) {
				testutil.Contains(t, "a bar on "+path, bar, tt.want)
			}
		}
	}
	wantWithout(t, f.page("/ui/policies"), "<progress")
}

func checkNumbersHaveOneFormat(t *testing.T, f *fixture) {
	f.put("money", "limits: [{rate: 1000000000, burst: 2500000000, per: 8760h, unit: microdollars, warn_at: 50%}]")
	for range 2 {
		f.take("money", "rich", 2_000_000_000)
	}
	f.page("/ui/key?key=rich", "1,000.00 dollars per 8760h, in bursts of up to 2,500.00 dollars",
		" of 2,500.00 dollars left")
	f.page("/ui/usage?policy=money", "2,500.00 dollars")
	f.page("/ui/denials?key=rich", " of 2,500.00 dollars left, and the take cost 2,000.00 dollars")
	f.page("/ui/policies/money", "2,000.00 dollars")
	testutil.Eventually(t, "the warning appears", func() bool {
		return strings.Contains(f.page("/ui/cluster"), " of 2,500.00 dollars")
	})
}

// The node has no secret, so it sends nothing.
func checkWaitingWebhooksShow(t *testing.T, f *fixture) {
	setURL := func(url string) {
		_, err := f.SetSettings(t.Context(), api.Settings{WebhookURL: url})
		testutil.Must(t, err)
	}
	setURL("http://ann:hush@hooks.invalid")
	f.put("hooked", "limits: [{rate: 10, per: 24h, warn_at: 80%}]")
	f.take("hooked", "warned", 8)
	testutil.Eventually(t, "the last error appears", func() bool {
		return strings.Contains(f.page("/ui/cluster"), "no reachable node has --webhook-secret-file")
	})
	wantWithout(t, f.page("/ui/cluster", "Waiting<dd>1", "http://xxxxx@hooks.invalid", "has no webhook secret"), "hush")
	setURL(api.WebhookOff)
	wantWithout(t, f.page("/ui/cluster"), "Webhooks")
}

func checkDebtsAreExplained(t *testing.T, f *fixture) {
	f.put("debt/bucket", "limits: [{rate: 1, burst: 5000, per: 8760h}]")
	f.take("debt/bucket", "debtor", 6200, client.Overdraw())
	f.page("/ui/key?key=debtor", "6,200 used, 0 of 5,000 left", "The key has a debt of 1,200")

	f.put("debt/window", yearly)
	r, err := f.Reserve(t.Context(), "debt/window", "debtor", 100)
	testutil.Must(t, err)
	_, err = r.Commit(t.Context(), 3500)
	testutil.Must(t, err)
	f.page("/ui/key?key=debtor", "3,500 used, 0 of 2,000 calls left", "1,500 calls over the limit", "starts with less")
	r, err = f.Reserve(t.Context(), "debt/window", "deep", 100)
	testutil.Must(t, err)
	_, err = r.Commit(t.Context(), 9000)
	testutil.Must(t, err)
	f.page("/ui/key?key=deep", "7,000 calls over the limit", "starts with less")

	f.take("debt/window", "overdrawn", 2400, client.Overdraw()) // a fixed window stops at zero
	wantWithout(t, f.page("/ui/key?key=overdrawn", "400 calls over the limit"), "a debt")
}

func checkUnconfirmedTokensShow(t *testing.T, f *fixture) {
	f.put("leases", "mode: leased\nlease_ttl: 1h\n"+yearly)
	holder := servertest.Client(t, f.nodes[0], client.WithToken(rootToken))
	testutil.Eventually(t, "the client has a lease", func() bool {
		d, err := holder.Take(t.Context(), "leases", "edge", 1)
		testutil.Must(t, err)
		return d.Source == api.SourceLease
	})
	f.page("/ui/usage?policy=leases", " unconfirmed</small>", "Unconfirmed tokens were leased")
	f.page("/ui/key?key=edge", " unconfirmed, ", "Unconfirmed tokens were leased")
}

func checkAFirstUseWindowIsDescribed(t *testing.T, f *fixture) {
	f.put("chat", "{limits: [{algorithm: first_use_window, rate: 45, per: 5h}]}")
	f.take("chat", "ann", 5)
	f.page("/ui/key?key=ann&policy=chat", "45 per 5h from first use", "40 of 45 left")
}

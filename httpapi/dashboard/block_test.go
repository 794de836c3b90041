package dashboard_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/config"
)

func TestPagesShowBlocksActionsAndShadowLimits(t *testing.T) {
	f := newFixture(t, 1, config.Config{})
	ctx, cookie := t.Context(), f.login(rootToken)
	_, err := f.PutPolicyYAML(ctx, "login", []byte(`
block_for: [48h, 72h]
limits: [{name: real, rate: 1, per: 24h}, {name: new, rate: 9, per: 24h, enforcement: shadow}]`))
	testutil.Must(t, err)
	const keyPage = "/ui/key?policy=login&key=10.1.2.3"
	want := func(path string, parts ...string) {
		t.Helper()
		_, page := f.send("GET "+path, "", "Cookie", cookie)
		testutil.Contains(t, path, page, parts...)
	}
	submit := func(form string) {
		t.Helper()
		resp, _ := f.send("POST "+keyPage, form, "Cookie", cookie)
		testutil.Equal(t, "the status after "+form, resp.StatusCode, http.StatusSeeOther)
	}
	for range 3 {
		_, err := f.Take(ctx, "login", "10.1.2.3", 1)
		testutil.Must(t, err)
	}
	want(keyPage, "blocked for another", ">Unblock<", "may block the key again",
		"9 per day (shadow mode)", "The key was <b>blocked</b>")
	submit("action=reset&confirmed=true")
	want(keyPage, "blocked for another")
	submit("action=unblock")
	want(keyPage, "The next take would be allowed")
	for range 2 {
		f.take("login", "10.1.2.3", 1)
	}
	want(keyPage, "blocked for another", ">Unblock and refill<")
	testutil.Contains(t, "the question", f.submit(keyPage, "action=refill", http.StatusOK), "Its block ends", `value="refill"`)
	submit("action=refill&confirmed=true")
	want(keyPage, "The next take would be allowed")

	testutil.Must(t, f.Pause(ctx, "login", "10.1.2.3", time.Hour))
	f.take("login", "10.1.2.3", 1)
	want(keyPage, "paused for another", ">End the pause<", "The key was <b>paused</b>")
	submit("action=resume")
	want(keyPage, "The next take would be allowed")

	_, err = f.PutOverride(ctx, "login", api.Override{Network: "10.0.0.0/8", Action: api.ActionDeny})
	testutil.Must(t, err)
	want(keyPage, "Its override denies every take", `in the network <bdi class="key">10.0.0.0/8`,
		`value="deny" selected`, "only to this key", `name="rate.real" value="" placeholder="now 1"`)
	submit("action=access&access=allow")
	want(keyPage, "The key is exempt", `value="allow" selected`)
	want("/ui/policies/login", "blocked for 48h, then 72h", "(shadow mode)",
		"10.1.2.3</bdi><td>exempt", "10.0.0.0/8</bdi><td>all takes denied")
}

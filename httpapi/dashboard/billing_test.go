package dashboard_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

const forSale = `{limits: [{name: month, algorithm: fixed_window, rate: 0, per: month, credits: true, warn_at: [80%, 100%]}],
  plans: {pro: [{name: month, rate: 5000}]}}`

func checkSupportChangesPlansAndAddsCredits(t *testing.T, f *fixture) {
	const page = "/ui/key?key=initech&policy=sale"
	f.put("sale", forSale)
	f.page(page, "Change the plan", "Add credits", "It needs more credits")
	for range 2 {
		f.submit(page, "action=credit&id=<pay>&amount=1200&reason=sorry", http.StatusSeeOther)
	}
	f.take("sale", "initech", 200)
	f.page(page, "&lt;pay&gt;", "sorry", "1,000 left, with 1,000 in credits")

	f.submit(page, "action=plan&plan=pro&starts_on=17", http.StatusSeeOther)
	f.page(page, "Its plan is <b>pro</b>", "<option selected>pro", `placeholder="17, as now"`, "6,000 left")
	f.submit(page, "action=void&id=<pay>", http.StatusSeeOther)
	f.page(page, "5,000 left, with 0 in credits")
	f.page("/ui/policies/sale", "Plan pro", "5,000 per calendar month, then credits", "plan pro", "80%, 100%")
}

func checkATagShowsTheWholeCustomer(t *testing.T, f *fixture) {
	f.put("org", forSale)
	f.put("member", yearly)
	f.submit("/ui/key?key={umbrella}&policy=org", "action=credit&id=a&amount=7777", http.StatusSeeOther)
	f.submit("/ui/key?key={umbrella}lab&policy=org", "action=plan&plan=pro", http.StatusSeeOther)
	f.take("member", "user:{umbrella}ann", 1234)
	f.take("member", "{umbrella}lab", 4)
	f.submit("/ui/key?key={umbrella}lab&policy=org", "action=ban", http.StatusSeeOther)
	f.take("member", "{other}{umbrella}", 1)

	body := f.page("/ui/customer?tag=umbrella", "{umbrella}lab", "plan pro", "7,777", "user:{umbrella}ann", "1,234 of 2,000")
	testutil.Equal(t, "it shows another tag", strings.Contains(body, "{other}"), false)
	wantInOrder(t, textOf(body), "Keys with this tag 3", "{umbrella}lab member year 4 of 2,000 calls used org banned plan pro month 0 of 5,000")
	testutil.Eventually(t, "a look-up shows it, too", func() bool {
		body = f.page("/ui/key?key=umbrella")
		return strings.Contains(body, "7,777")
	})
	testutil.Equal(t, "how often that lists a key", strings.Count(textOf(body), "{umbrella}lab"), 1)
	f.page("/ui/key?key={umbrella}lab&policy=org", "/ui/customer?tag=umbrella")
}

//go:build check

package dashboard_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/config"
	"github.com/rlstore/rlstore/server/servertest"
)

// wantFit checks that the page fits a phone, and saves its picture at two widths.
func (b *browser) wantFit(name string) {
	b.t.Helper()
	for _, width := range []int{360, 1200} {
		b.resize(width, 1100)
		b.await(`[...document.querySelectorAll("html, section")].every(e => e.scrollWidth <= e.clientWidth)`)
		b.saveScreenshot(fmt.Sprint(name, "-", width))
	}
}

func TestAFormOutlastsAnOutage(t *testing.T) {
	t.Parallel()
	b := newBrowser(t)
	f, stop, restart := startRestartable(t)
	f.put("saas", "limits: [{rate: 100, per: 8760h}]")
	f.take("saas", "ann", 50)
	ui := f.nodes[0].HTTPURL() + "/ui/"
	refund := b.openWindow(ui + "key?key=ann&policy=saas")
	b.paste("[name=cost]", "20")
	stop()
	b.press(enter)
	b.awaitText("Send again")
	b.wantFit("retry")

	b.openWindow(ui + "denials")
	b.paste("[name=tag]", "typed")
	b.eval("document.activeElement.blur(), " + refreshNow)
	b.awaitText("Updates are paused")
	b.await(`document.querySelector("[name=tag]").value == "typed"`)

	restart()
	testutil.Eventually(t, "the outage ends", func() bool {
		_, page := f.send("GET /ui/", "")
		return strings.Contains(page, "is healthy")
	})
	refund()
	b.click("main button", 1)
	b.awaitText("The refund was applied")
	b.awaitText("30 used, 70 of 100 left")
}

func TestSupportSearchesSuspendsAndCancelsInABrowser(t *testing.T) {
	f := newFixture(t, 1, config.Config{})
	const plan = "enterprise_annual_with_priority_support_2027"
	f.put("saas", `{limits: [{name: burst, rate: 100, per: 1h}, {name: month, rate: 1000, per: month},
		{name: next, rate: 1, per: 24h, enforcement: shadow}], plans: {`+plan+`: [{name: month, rate: 25000000}]}}`)
	f.override("saas", api.Override{Key: "{acme}k1", Plan: plan})
	for range 3 {
		f.take("saas", "{acme}k1", 1)
	}
	b := f.browseAsWriter()
	b.open(f.nodes[0].HTTPURL() + "/ui/policies/saas")
	b.resize(360, 700)
	b.await(`[...document.querySelectorAll(".facts dd")].every(dd => dd.offsetWidth >= 140)`)
	b.eval(`document.querySelector(".facts").scrollIntoView()`)
	b.wantFit("long-plan")

	b.open(f.nodes[0].HTTPURL() + "/ui/denials")
	b.wantFit("denials")
	b.paste("main [name=key]", "sk_idle")
	b.press(enter)
	b.awaitText("No record of this text")
	b.await(`!location.href.includes("sk_idle")`)
	b.wantFit("no-record")
	b.click("[name=force]", 1)
	b.await(`location.pathname == "/ui/denials" && location.search.includes("key=sk_idle")`)

	b.paste("#search", "{acme}k1")
	b.press(enter)
	b.awaitText("Remove plan")
	for _, step := range []struct {
		action string
		hasEnd bool
	}{{"allow", true}, {"deny", false}} {
		end := b.eval(fmt.Sprintf(`(s => {
			s.closest("details").open = true, s.value = %q, s.dispatchEvent(new Event("change", {bubbles: true}))
			return s.form.expires.value
		})(document.querySelector("[name=access]"))`, step.action))
		testutil.Equal(t, "an end for "+step.action, end != "", step.hasEnd)
	}
	b.wantFit("deny")
	b.click("[value=remove]", 1)
	b.awaitText("Nothing has changed yet")
	b.wantFit("remove-plan")
	b.click("[name=force]", 1)
	b.awaitText("The plan was removed")
}

func TestARefundWhoseReplyIsLostAppliesOnce(t *testing.T) {
	t.Parallel()
	b := newBrowser(t)
	node := servertest.Start(t, 1, config.Config{})[0]
	f := &fixture{t: t, Client: servertest.Client(t, node)}
	f.put("saas", "limits: [{rate: 100, per: 8760h}]")
	f.take("saas", "ann", 50)

	target, _ := url.Parse(node.HTTPURL())
	link := httputil.NewSingleHostReverseProxy(target)
	var refunds atomic.Int32
	link.ModifyResponse = func(r *http.Response) error {
		if r.Request.URL.Path == "/v1/refund" && refunds.Add(1) == 1 {
			return api.NewProblem(api.OutcomeUnknown, "the leader's reply was lost")
		}
		return nil
	}
	link.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, err error) {
		w.WriteHeader(api.AsProblem(err).Status)
		json.NewEncoder(w).Encode(api.AsProblem(err))
	}
	pages := httptest.NewServer(dashboardOver(link))
	t.Cleanup(pages.Close)
	wantLeft := func(when string) {
		state, err := f.Peek(t.Context(), "saas", "ann")
		testutil.Must(t, err)
		testutil.Equal(t, "the tokens "+when, state.Remaining, 70)
	}

	b.open(pages.URL + "/ui/key?key=ann&policy=saas")
	b.paste("[name=cost]", "20")
	b.press(enter)
	b.awaitText("may or may not have been saved")
	b.wantFit("unknown-outcome")
	wantLeft("after the lost reply")
	b.click("main button", 1)
	b.awaitText("The refund was applied once")
	testutil.Equal(t, "the refunds that reached the node", refunds.Load(), 2)
	wantLeft("after the form was sent again")
}

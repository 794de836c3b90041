//go:build check

package dashboard_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/config"
)

// paste replaces the text of a field without key presses.
func (b *browser) paste(selector, text string) {
	b.eval(fmt.Sprintf("(e => { e.closest('details')?.setAttribute('open', ''); e.focus(); e.select() })"+
		"(document.querySelector(%q))", selector))
	b.devTools("Input.insertText", object{"text": text})
}

// click sends the nth of several quick clicks to a button. Unlike WebDriver's, it doesn't wait for a page to load.
func (b *browser) click(selector string, nth int) {
	at := b.eval(fmt.Sprintf("(e => (e.scrollIntoView(), e.getBoundingClientRect()))(document.querySelector(%q))",
		selector)).(object)
	for _, event := range []string{"mousePressed", "mouseReleased"} {
		b.devTools("Input.dispatchMouseEvent", object{
			"type": event, "button": "left", "clickCount": nth, "x": at["x"].(float64) + 5, "y": at["y"].(float64) + 5,
		})
	}
}

// doubleClick clicks twice with the mouse, at a person's pace.
func (b *browser) doubleClick(selector string) {
	element := b.do("/element", object{"using": "css selector", "value": selector})
	b.eval(fmt.Sprintf("document.querySelector(%q).scrollIntoView()", selector))
	down, up := object{"type": "pointerDown", "button": 0}, object{"type": "pointerUp", "button": 0}
	b.do("/actions", object{"actions": []object{{"type": "pointer", "id": "mouse", "actions": []object{
		{"type": "pointerMove", "origin": element, "x": 0, "y": 0}, down, up, {"type": "pause", "duration": 120}, down, up,
	}}}})
}

func TestADoubleClickIsOneAction(t *testing.T) {
	s := newBillingSite(t, billedMonth)
	s.override("bill", api.Override{Key: "acme", Plan: "pro"}, api.Override{Key: "acme", Action: api.ActionDeny, TTL: day})
	var posts atomic.Int64
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.pages.ServeHTTP(w, r)
		if r.Method == http.MethodPost {
			posts.Add(1)
			time.Sleep(time.Second) // a distant node, whose response arrives after the second click
		}
	}))
	t.Cleanup(site.Close)
	b := newBrowser(t)
	b.open(site.URL + "/ui/key?policy=bill&key=acme")
	b.doubleClick("[value=remove]")
	b.awaitText("The deny was removed")
	b.click("[value=remove]", 2) // a near node's next page has another button under the mouse

	b.paste("[name=amount]", "1e3")
	b.doubleClick("[value=credit]")
	b.awaitText("The credits were added.")
	b.awaitText("Its plan is pro")
	testutil.Equal(t, "the submitted forms", posts.Load(), 2)
	wantEmptyConsole(t, b)
}

func TestSupportPastesFromATicket(t *testing.T) {
	f := newFixture(t, 1, config.Config{})
	f.put("saas", saas)
	f.take("saas", "user:7", 1)
	b := f.browseAsWriter()
	b.paste("#search", "user:7 ")
	b.press(enter)
	for _, step := range []struct{ id, want string }{{"pay_1", "credits were added."}, {"pay_1 ", "already had the grant"}} {
		b.await("document.querySelector('[name=amount]')")
		b.paste("[name=amount]", "100.0")
		b.paste("[name=id]", step.id)
		b.press(enter)
		b.awaitText(step.want)
		b.awaitText("with 100 in credits")
	}
	b.paste(".ban [name=reason]", "abuse")
	b.press(enter)
	b.awaitText("The key was banned")
	testutil.Equal(t, "a take after the ban", f.allows("saas", "user:7"), false)
	wantEmptyConsole(t, b)
}

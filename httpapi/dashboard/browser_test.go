//go:build check

package dashboard_test

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/util/poll"
)

// browser drives a headless Chromium with the WebDriver protocol.
type browser struct {
	t       *testing.T
	session string // its URL
}

type object = map[string]any

// Keys for press.
const tab, enter = "\uE004", "\uE007"

func newBrowser(t *testing.T) *browser {
	testutil.NeedProgram(t, "chromedriver")
	// With port 0, it takes one that is free for IPv6, and exits if that is taken for IPv4.
	addr := process.FreeAddr()
	_, port, _ := strings.Cut(addr, ":")
	driver := exec.Command("chromedriver", "--port="+port)
	out, err := driver.StdoutPipe()
	testutil.Must(t, err)
	testutil.Must(t, driver.Start())
	t.Cleanup(func() { driver.Process.Kill(); driver.Wait() })
	for lines, last := bufio.NewScanner(out), ""; !strings.Contains(last, "started successfully"); last = lines.Text() {
		if !lines.Scan() {
			t.Fatalf("chromedriver ended with: %s", last)
		}
	}
	args := strings.Fields("--headless --disable-gpu --disable-quic --no-first-run " +
		"--disable-background-networking --disable-component-update --disable-sync --hide-scrollbars")
	if os.Geteuid() == 0 {
		args = append(args, "--no-sandbox")
	}
	b := &browser{t, "http://" + addr + "/session"}
	chrome := object{"goog:chromeOptions": object{"args": args}}
	session := b.do("", object{"capabilities": object{"alwaysMatch": chrome}})
	b.session += "/" + session.(object)["sessionId"].(string)
	t.Cleanup(func() { b.try("DELETE", "", nil) })
	return b
}

func (b *browser) try(method, command string, parameters object) (value any, ok bool) {
	body, _ := json.Marshal(parameters)
	req, _ := http.NewRequest(method, b.session+command, bytes.NewReader(bytes.TrimPrefix(body, []byte("null"))))
	resp, err := http.DefaultClient.Do(req)
	testutil.Must(b.t, err)
	defer resp.Body.Close()
	var answer struct{ Value any }
	testutil.Must(b.t, json.NewDecoder(resp.Body).Decode(&answer))
	return answer.Value, resp.StatusCode == http.StatusOK
}

func (b *browser) do(command string, parameters object) any {
	b.t.Helper()
	value, ok := b.try("POST", command, parameters)
	if !ok {
		b.t.Fatalf("%s %v: %v", command, parameters, value)
	}
	return value
}

func (b *browser) open(url string) { b.do("/url", object{"url": url}) }

func (b *browser) devTools(command string, parameters object) any {
	return b.do("/goog/cdp/execute", object{"cmd": command, "params": parameters})
}

func (b *browser) resize(width, height int) {
	b.devTools("Emulation.setDeviceMetricsOverride",
		object{"width": width, "height": height, "deviceScaleFactor": 1.5, "mobile": false})
}

// press types on the keyboard.
func (b *browser) press(keys string) {
	var actions []object
	for _, k := range keys {
		key := string(k)
		actions = append(actions, object{"type": "keyDown", "value": key}, object{"type": "keyUp", "value": key})
	}
	b.do("/actions", object{"actions": []object{{"type": "key", "id": "keyboard", "actions": actions}}})
}

func (b *browser) eval(expression string) any {
	script := object{"script": "return " + expression, "args": []any{}}
	value, _ := b.try("POST", "/execute/sync", script) // fails between pages
	return value
}

// await waits until the page has loaded and an expression is true.
func (b *browser) await(expression string) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.t.Context(), time.Minute)
	defer cancel()
	holds := func() bool { return b.eval("document.readyState == 'complete' && !!("+expression+")") == true }
	if poll.Until(ctx, 50*time.Millisecond, holds) != nil {
		b.t.Fatalf("%s is not true on this page:\n%v", expression, b.eval("document.body.innerText"))
	}
}

func (b *browser) awaitText(text string) {
	b.t.Helper()
	b.await(fmt.Sprintf("document.body.innerText.includes(%q)", text))
}

// tabTo presses Tab until an element has the focus.
func (b *browser) tabTo(selector string) {
	b.t.Helper()
	for range 50 {
		b.press(tab)
		if b.eval(fmt.Sprintf("document.activeElement.matches(%q)", selector)) == true {
			return
		}
	}
	b.t.Fatalf("the keyboard can't reach %s", selector)
}

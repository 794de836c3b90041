// Package abuse defines a table of abusive visitors and checks one invariant for each: whatever a visitor sends, the
// application serves it no more than its limit, and other visitors are unaffected. The tests for the proxies, the edge
// and examples/application run this table.
package abuse

import (
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// Limit is the number of requests that a route must allow each visitor. It must not refill during a test.
const Limit = 3

// Repeats is how often a visitor sends the request of a row without Send, both before and after it is denied.
const Repeats = 8

// Route is a limited route of a site.
type Route struct {
	Site      string // host and port
	Method    string
	Path      string // one segment in lower case, such as /search
	KeyHeader string // empty if visitors are limited by address; rows with OwnKeys don't apply then
}

// Try runs one row against the route, and reports violations of the rule.
func (route Route) Try(t *testing.T, row Row) {
	t.Helper()
	abuser, key := NewVisitor(route.Site), strings.ToLower(rand.Text())
	plain, crafted := route.plain(key), route.craft(row, key)
	release := make(chan struct{})
	defer close(release)
	send := row.Send
	if send == nil {
		send = sendRepeatedly
	}

	served := 0
	count := func(responses []Response, ownKeys bool) {
		for _, res := range responses {
			if res.Status != http.StatusOK {
				continue
			}
			if !ownKeys || slices.Contains(res.Values("App-Key"), key) {
				served++
			}
			wantOnlyAddress(t, res, abuser)
		}
	}
	count(send(abuser, crafted, release), row.OwnKeys)
	count(sendRepeatedly(abuser, plain, release), false)
	count(send(abuser, crafted, release), row.OwnKeys)
	testutil.Between(t, "requests served to the abuser", served, 0, Limit)

	bystanders := map[string]Visitor{"another address": NewVisitor(route.Site)}
	if route.KeyHeader != "" {
		bystanders["the same address"] = abuser
	}
	for where, v := range bystanders {
		got := v.Statuses(route.plain(strings.ToLower(rand.Text())), Limit+1)
		testutil.Equal(t, "another visitor at "+where, got, "["+strings.Repeat("200 ", Limit)+"429]")
	}
}

func sendRepeatedly(v Visitor, r Request, _ <-chan struct{}) (responses []Response) {
	for range Repeats {
		responses = append(responses, v.Send(r))
	}
	return responses
}

// wantOnlyAddress checks what [Echo] has reported, if anything.
func wantOnlyAddress(t *testing.T, res Response, v Visitor) {
	t.Helper()
	seen := slices.Concat(res.Values("App-Forwarded-For"), res.Values("App-Other-Addresses"))
	isForged := func(address string) bool { return address != v.IP.String() }
	if res.Admitted() && (res.Get("App-Forwarded-For") == "" || slices.ContainsFunc(seen, isForged)) {
		t.Errorf("the application got the addresses %q for a visitor at %s", seen, v.IP)
	}
}

func (route Route) plain(key string) Request {
	r := Request{Method: route.Method, Path: route.Path}
	if route.KeyHeader != "" {
		r.Headers = []string{route.KeyHeader + ": " + key}
	}
	return r
}

func (route Route) craft(row Row, key string) Request {
	name := strings.TrimPrefix(route.Path, "/")
	fill := strings.NewReplacer(
		"ROUTE", name, "UPPER", strings.ToUpper(name), "ENCODED", fmt.Sprintf("%%%x%s", name[0], name[1:]),
		"SPENT", key,
		"Key-Name", route.KeyHeader,
		"Key_Name", strings.ReplaceAll(route.KeyHeader, "-", "_"),
		"Key.Name", strings.ReplaceAll(route.KeyHeader, "-", "."),
	).Replace
	r := route.plain(key)
	if row.OwnKeys {
		r.Headers = nil
	}
	for _, line := range row.Request.Headers {
		r.Headers = append(r.Headers, fill(line))
	}
	if row.Request.Path != "" {
		r.Path = fill(row.Request.Path)
	}
	r.Query, r.Body = row.Request.Query, row.Request.Body
	return r
}

var punctuation = regexp.MustCompile(`[^[:alnum:]]`)

// Echo responds with the body, keys, addresses and access tokens that it has received. Like uWSGI or PHP, it ignores
// the punctuation in header names.
func Echo(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	w.Header().Set("App-Body", string(body))
	w.Header().Set("App-Method", r.Method)
	for name, values := range r.Header {
		echoed := map[string]string{
			"x-api-key": "App-Key", "x-rlstore-token": "App-Token", "x-forwarded-for": "App-Forwarded-For",
			"x-real-ip": "App-Other-Addresses", "forwarded": "App-Other-Addresses", "x-other": "App-Other",
		}[punctuation.ReplaceAllString(strings.ToLower(name), "-")]
		if echoed != "" {
			w.Header()[echoed] = append(w.Header()[echoed], values...)
		}
	}
}

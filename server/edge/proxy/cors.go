package proxy

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// corsOrigin is the origin whose pages may read the proxy's own responses: "", "*" or one like "https://example.com".
type corsOrigin string

func parseOrigin(text string) (corsOrigin, error) {
	u, err := url.Parse(text)
	isOrigin := err == nil && text == u.Scheme+"://"+u.Host && !strings.ContainsAny(u.Host, "*,")
	if !isOrigin && text != "" && text != "*" {
		return "", fmt.Errorf("--proxy-cors-origin: %q is not one origin without a path; "+
			"use one like https://app.example.com, or *", text)
	}
	return corsOrigin(strings.ToLower(text)), nil
}

func isPreflight(r *http.Request) bool {
	return r.Method == http.MethodOptions && r.Header.Get("Access-Control-Request-Method") != ""
}

// isBarePreflight reports whether r is a preflight as browsers send it, without anything that could identify a caller
// or make the application do more than answer it.
func isBarePreflight(r *http.Request, keyHeaders []string) bool {
	if !isPreflight(r) || r.ContentLength != 0 {
		return false
	}
	credentials := valuesOf(r.Header, slices.Concat(keyHeaders, []string{"Cookie", "Authorization"}))
	return len(credentials) == 0 && len(methodOverrides(r)) == 0
}

// expose lets the origin's pages read a response.
func (o corsOrigin) expose(h http.Header) {
	if o == "" {
		return
	}
	h.Set("Access-Control-Allow-Origin", string(o))
	h.Set("Access-Control-Expose-Headers",
		"RateLimit, RateLimit-Policy, Retry-After, X-RateLimit-Limit, X-RateLimit-Remaining, X-RateLimit-Reset")
	if o != "*" {
		h.Set("Access-Control-Allow-Credentials", "true")
	}
}

// approvePreflight reports whether r is a preflight from the origin, and then sets the headers that approve it. No page
// can read a preflight's denial, so the browser must go on to the real request, which is checked in turn. "*" approves
// nothing, or any page could get past the application's rules by exhausting its limit.
func (o corsOrigin) approvePreflight(h http.Header, r *http.Request) bool {
	if o == "" || o == "*" || !isPreflight(r) || r.Header.Get("Origin") != string(o) {
		return false
	}
	h["Access-Control-Allow-Methods"] = r.Header["Access-Control-Request-Method"]
	h["Access-Control-Allow-Headers"] = r.Header["Access-Control-Request-Headers"]
	return true
}

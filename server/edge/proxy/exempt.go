package proxy

import (
	"errors"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

// An exemption covers only requests that every application reads in the same way.
type exemption struct {
	method string // "" for all
	path   string // decoded
}

func parseExemption(method, text string) (exemption, error) {
	path := unescape(text)
	hasPattern := slices.ContainsFunc(strings.Split(text, "/"), patternSyntax.MatchString)
	if hasPattern || strings.ContainsAny(text, "=,") || ambiguous.MatchString(withFinalSlash(path)) {
		return exemption{}, errors.New("an exemption is one plain path, without wildcards, placeholders or a query; " +
			"use one like /healthz, or /static/ for everything below it")
	}
	return exemption{method, path}, nil
}

// needlessEscape matches an encoded letter, digit, dot, slash or percent sign, which only some routers decode.
var needlessEscape = regexp.MustCompile(`(?i)%(2[5ef]|3[0-9]|[46][1-9a-f]|[57][0-9a])`)

func (e exemption) covers(r *http.Request) bool {
	path := r.URL.Path
	isDirectory := strings.HasSuffix(e.path, "/") && e.path != "/"
	if matches := path == e.path || isDirectory && strings.HasPrefix(path, e.path); !matches {
		return false
	}
	if e.method != "" && (r.Method != e.method || len(methodOverrides(r)) > 0) {
		return false
	}
	if !utf8.ValidString(path) || needlessEscape.MatchString(rawPath(r)) || ambiguous.MatchString(withFinalSlash(path)) {
		return false
	}
	// With the mount /static, the application would read /static/login as /login.
	parent := strings.LastIndexByte(strings.TrimSuffix(e.path, "/"), '/')
	hidesPath := func(m mount) bool { return len(strings.TrimSuffix(unescape(m.removed), "/")) > max(parent, 0) }
	return !slices.ContainsFunc(mountsOf(r), hidesPath)
}

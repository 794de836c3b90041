package proxy

import (
	"cmp"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// Applications differ in how they read a request's path and method. This file finds all the readings.

const scriptName = "Script_name"

var (
	// ambiguous matches what servers resolve in different ways: empty and dot segments, whitespace around a segment,
	// backslashes, path parameters, control characters, and the start of a query or fragment.
	ambiguous = regexp.MustCompile(`/\.{0,2}/|/ | /|[\\;?#\x00-\x1f]`)
	escape    = regexp.MustCompile(`%[[:xdigit:]]{2}`)

	// mountHeaders name a prefix that Gunicorn and some WSGI middleware remove from the path.
	mountHeaders = []string{scriptName, "X-Script-Name"}
	// methodHeaders replace the method in many frameworks.
	methodHeaders = []string{"X-Http-Method-Override", "X-Http-Method", "X-Method-Override"}
)

// A possiblePath is one way to read the path of a request.
type possiblePath struct {
	text            string // normalized, and ending in a slash so that the prefix /api/ matches /api
	segments        string // text, with a slash wherever a segment may end
	isAmbiguous     bool
	hasEncodedSlash bool
}

func possiblePaths(r *http.Request) []possiblePath {
	paths := []possiblePath{readPath(rawPath(r))}
	for _, m := range mountsOf(r) {
		paths = append(paths, readPath("/"+strings.TrimPrefix(m.rest, "/")))
	}
	return paths
}

// A mount splits a path into what the application removes, and what it routes by.
type mount struct{ removed, rest string }

func mountsOf(r *http.Request) (mounts []mount) {
	for _, name := range mountHeaders {
		for _, prefix := range valuesOf(r.Header, []string{name}) {
			for _, path := range []string{rawPath(r), r.URL.Path} { // some compare after decoding
				before, rest, found := strings.Cut(path, prefix)
				if found && (before == "" || name == scriptName) { // Gunicorn 20 looks for it anywhere
					mounts = append(mounts, mount{before + prefix, rest})
				}
			}
		}
	}
	return mounts
}

// readPath decodes a path twice, as a second proxy might.
func readPath(raw string) possiblePath {
	path := normalize(unescape(raw))
	text := withFinalSlash(path)
	segments := "/" + strings.Join(strings.FieldsFunc(text, mayEndSegment), "/")
	hasEncodedSlash := strings.Count(path, "/") > strings.Count(raw, "/")
	return possiblePath{text, segments, ambiguous.MatchString(text), hasEncodedSlash}
}

func rawPath(r *http.Request) string { return cmp.Or(r.URL.RawPath, r.URL.EscapedPath()) }

func withFinalSlash(path string) string { return strings.TrimSuffix(path, "/") + "/" }

// unescape decodes what it can.
func unescape(text string) string {
	return escape.ReplaceAllStringFunc(text, func(code string) string {
		decoded, _ := url.PathUnescape(code)
		return decoded
	})
}

// normalize decodes text and folds its case.
func normalize(text string) string {
	return strings.ToLower(strings.ToUpper(unescape(text))) // only the first step turns ſ into S
}

func mayEndSegment(c rune) bool { return c <= ' ' || strings.ContainsRune(`/\;?#`, c) }

// possibleMethods lists the methods with which an application could handle a request, in uppercase.
type possibleMethods string

func possibleMethodsOf(r *http.Request) possibleMethods {
	return possibleMethods(strings.ToUpper(strings.Join(append(methodOverrides(r), r.Method), ",")))
}

// mayBe is always true for the method "".
func (m possibleMethods) mayBe(method string) bool {
	return strings.Contains(string(m), method) || method == http.MethodGet && m.mayBe(http.MethodHead)
}

// methodOverrides returns the values with which r asks for another method.
func methodOverrides(r *http.Request) []string {
	values := valuesOf(r.Header, methodHeaders)
	if r.Method == http.MethodGet || r.URL.RawQuery == "" {
		return values
	}
	for parameter := range strings.SplitSeq(normalize(r.URL.RawQuery), "&") {
		if name, value, _ := strings.Cut(parameter, "="); looksAlike(name, "_method") {
			values = append(values, value)
		}
	}
	return values
}

// valuesOf returns the values of some headers, under any of their spellings.
func valuesOf(h http.Header, names []string) (all []string) {
	for name, values := range h {
		if isAnyOf(name, names) {
			all = append(all, values...)
		}
	}
	return all
}

func isAnyOf(header string, names []string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return looksAlike(header, name) })
}

package proxy

import (
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/httpapi"
	"github.com/rlstore/rlstore/internal/policy"
)

// routes chooses the policies for a path. A route only adds policies, so it is safe to match too many paths.
type routes struct {
	always  []string
	further []route
}

type route struct {
	prefix   string // normalized
	policies []string
}

func parseRoutes(always string, further []string) (rs routes, err error) {
	if rs.always, err = parsePolicies(always); err != nil {
		return rs, fmt.Errorf("--proxy-policies: %w", err)
	}
	for text := range strings.FieldsSeq(strings.Join(further, " ")) { // an environment variable may list several
		prefix, list, hasList := strings.Cut(text, "=")
		if !hasList || !strings.HasPrefix(prefix, "/") || strings.ContainsAny(prefix, "*?{") {
			return rs, fmt.Errorf("--proxy-route: %q is not PREFIX=POLICIES; "+
				"use a path without wildcards, as in /search=search", text)
		}
		names, err := parsePolicies(list)
		if err != nil {
			return rs, fmt.Errorf("--proxy-route %s: %w", prefix, err)
		}
		rs.further = append(rs.further, route{normalize(prefix), names})
	}
	return rs, nil
}

func parsePolicies(list string) ([]string, error) {
	names, err := httpapi.CheckedPolicies(list)
	for _, name := range names {
		if err := policy.CheckName(name); err != nil {
			return nil, err
		}
	}
	return names, err
}

// policiesFor returns the policies of all routes that match a decoded path. If several lists name a policy, the last
// one sets its place in the order.
func (rs routes) policiesFor(path string) []string {
	names := rs.always
	if len(rs.further) == 0 {
		return names
	}
	path = strings.TrimSuffix(normalize(path), "/") + "/" // so that /api/ matches /api
	var segments []string
	if ambiguous.MatchString(path) {
		segments = segmentsOf(path)
	}
	for _, r := range rs.further {
		if strings.HasPrefix(path, r.prefix) || segments != nil && r.occursIn(segments) {
			isListed := func(name string) bool { return slices.Contains(r.policies, name) }
			names = append(slices.DeleteFunc(slices.Clone(names), isListed), r.policies...)
		}
	}
	return names
}

var (
	// ambiguous matches what servers resolve in different ways: empty and dot segments, whitespace around a segment,
	// backslashes, path parameters, control characters, and the start of a query or fragment.
	ambiguous = regexp.MustCompile(`/\.{0,2}/|/ | /|[\\;?#\x00-\x1f]`)
	escape    = regexp.MustCompile(`%[[:xdigit:]]{2}`)
)

// normalize folds case, and decodes a path again as a second proxy might.
func normalize(path string) string {
	path = escape.ReplaceAllStringFunc(path, func(code string) string {
		decoded, _ := url.PathUnescape(code)
		return decoded
	})
	return strings.ToLower(strings.ToUpper(path)) // only the first step turns ſ into S
}

func segmentsOf(path string) []string {
	return strings.FieldsFunc(path, func(c rune) bool { return c <= ' ' || strings.ContainsRune(`/\;?#`, c) })
}

// occursIn reports whether the prefix would match after removing some segments. That covers every way to resolve an
// ambiguous path, without knowing the application's.
func (r route) occursIn(segments []string) bool {
	missing := segmentsOf(r.prefix)
	for _, segment := range segments {
		if len(missing) > 0 && strings.HasPrefix(segment, missing[0]) {
			missing = missing[1:]
		}
	}
	return len(missing) == 0
}

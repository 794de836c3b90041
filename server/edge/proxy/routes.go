package proxy

import (
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/httpapi"
	"github.com/rlstore/rlstore/internal/policy"
)

// routes chooses the policies for a request. A route only adds policies, so it matches generously. An exemption removes
// policies, so it matches strictly.
type routes struct {
	always  []string
	further []route
	exempt  []exemption
}

type route struct {
	method   string   // "" for all
	parts    []string // the normalized prefix, split at its placeholders
	literals []string // the prefix's segments without its placeholders, each after a slash
	policies []string
}

func parseRoutes(always, further, exempt []string) (rs routes, err error) {
	if len(always) > 0 {
		if rs.always, err = parsePolicies(strings.Join(always, ",")); err != nil {
			return rs, fmt.Errorf("--proxy-policies: %w", err)
		}
	}
	if rs.further, err = parseRules("--proxy-route", further, parseRoute); err != nil {
		return rs, err
	}
	if rs.exempt, err = parseRules("--proxy-exempt", exempt, parseExemption); err != nil {
		return rs, err
	}
	switch {
	case len(rs.always) > 0:
	case len(rs.further) == 0:
		return rs, errors.New("the reverse proxy would limit nothing; set --proxy-policies or --proxy-route")
	case len(rs.exempt) > 0:
		return rs, errors.New("--proxy-exempt skips only --proxy-policies, and never a route; set both or neither")
	}
	return rs, nil
}

// methods are the ones that a rule may name, so that a typo can't turn a limit off.
var methods = strings.Fields("GET HEAD POST PUT PATCH DELETE OPTIONS TRACE QUERY SEARCH PURGE REPORT " +
	"PROPFIND PROPPATCH MKCOL COPY MOVE LOCK UNLOCK")

// parseRules parses rules such as "POST /login=login", whose method is optional. A value may have several rules,
// because an environment variable can't be repeated.
func parseRules[Rule any](flag string, values []string, parse func(method, text string) (Rule, error)) ([]Rule, error) {
	var rules []Rule
	for _, value := range values {
		words := strings.Fields(value)
		for i := 0; i < len(words); i++ {
			method := ""
			if upper := strings.ToUpper(words[i]); slices.Contains(methods, upper) && i+1 < len(words) {
				method = upper
				i++
			}
			if !strings.HasPrefix(words[i], "/") {
				return nil, fmt.Errorf("%s: %q is not a path, or a method before a path; "+
					"start each rule like /search or POST /login", flag, words[i])
			}
			rule, err := parse(method, words[i])
			if err != nil {
				return nil, fmt.Errorf("%s %s: %w", flag, words[i], err)
			}
			rules = append(rules, rule)
		}
	}
	return rules, nil
}

var (
	placeholder = regexp.MustCompile(`^(\{[\w-]+\}|:[\w-]+)$`)
	// patternSyntax matches the wildcards and placeholders of common routers in a segment. Few real paths have them.
	patternSyntax = regexp.MustCompile(`[*?{]|^[:<\[(]|\$$`)
)

func parseRoute(method, text string) (r route, err error) {
	prefix, list, hasList := strings.Cut(text, "=")
	if !hasList {
		return r, errors.New("the route names no policies; use one like /search=search")
	}
	r.parts = []string{""}
	for segment := range strings.SplitSeq(prefix[1:], "/") {
		last := &r.parts[len(r.parts)-1]
		*last += "/"
		switch {
		case placeholder.MatchString(segment):
			r.parts = append(r.parts, "")
		case patternSyntax.MatchString(segment):
			return r, errors.New("a route is a prefix without wildcards or a query; " +
				"use {name} for a whole segment, as in /users/{id}/export")
		default:
			*last += normalize(segment)
			for _, literal := range strings.FieldsFunc(normalize(segment), mayEndSegment) {
				r.literals = append(r.literals, "/"+literal)
			}
		}
	}
	r.method = method
	r.policies, err = parsePolicies(list)
	return r, err
}

func parsePolicies(list string) ([]string, error) {
	names, err := httpapi.CheckedPolicies(strings.ReplaceAll(list, ", ", ","))
	for _, name := range names {
		if err := policy.CheckName(name); err != nil {
			return nil, err
		}
	}
	return names, err
}

func (rs routes) policyNames() []string {
	names := slices.Clone(rs.always)
	for _, r := range rs.further {
		names = append(names, r.policies...)
	}
	return names
}

// policiesFor returns the policies of all routes that match a request. If several lists name a policy, the last one
// sets its place in the order.
func (rs routes) policiesFor(r *http.Request) []string {
	names := rs.always
	if slices.ContainsFunc(rs.exempt, func(e exemption) bool { return e.covers(r) }) {
		names = nil
	}
	if len(rs.further) == 0 {
		return names
	}
	paths, method := possiblePaths(r), possibleMethodsOf(r)
	for _, route := range rs.further {
		if slices.ContainsFunc(paths, route.covers) && method.mayBe(route.method) {
			isListed := func(name string) bool { return slices.Contains(route.policies, name) }
			names = append(slices.DeleteFunc(slices.Clone(names), isListed), route.policies...)
		}
	}
	return names
}

// covers runs for each route, even for a visitor who is denied, so it only searches the path.
func (r route) covers(p possiblePath) bool {
	isUnclear := p.isAmbiguous || len(r.parts) > 1 && p.hasEncodedSlash
	return r.starts(p.text) || isUnclear && r.occursIn(p.segments)
}

func (r route) starts(path string) bool {
	path, ok := strings.CutPrefix(path, r.parts[0])
	for _, part := range r.parts[1:] {
		end := strings.IndexByte(path, '/') // of the placeholder's segment
		if !ok || end <= 0 {
			return false
		}
		path, ok = strings.CutPrefix(path[end:], part)
	}
	return ok
}

// occursIn reports whether the prefix would match after removing some segments. That covers every way to resolve an
// ambiguous path, without knowing the application's.
func (r route) occursIn(segments string) (found bool) {
	for _, literal := range r.literals {
		if _, segments, found = strings.Cut(segments, literal); !found {
			return false
		}
	}
	return true
}

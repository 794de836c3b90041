package dashboard

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/overrides"
)

const (
	// searchTime bounds a search, because it reads every bucket. It is well below the time that
	// the server allows for a response.
	searchTime = 10 * time.Second
	maxMatches = 50 // that a page shows
)

// SearchUsage is usage.Reporter.Search.
type SearchUsage func(ctx context.Context, policies []string, text, tag string, visit func(key, policy string)) error

// match is a key that a search has found in a policy.
type match struct {
	Key, Policy string
	FoundIn     []string // such as "usage"
}

// search finds keys by a part of their name. The cluster has no list of all keys, so it asks everything that knows
// some.
type search struct {
	Text       string
	Matches    []match  // the shortest keys first, because they are closest to Text
	HasMore    bool     // than Matches
	Unfinished []string // the policies that an error or searchTime has cut short
	Unchecked  int      // how many policies were left out; see maxPolicies

	tag   string                 // if set, a key must have it
	found map[[2]string][]string // by key and policy
	limit int                    // of found
	cut   [2]string              // if HasMore, the first that was dropped from found
}

// searchPage searches the chosen policy, or else the first maxPolicies.
func searchPage(req *pageRequest) (any, error) {
	text, chosen := req.pasted("contains"), req.pastedName("policy")
	if text == "" {
		return &search{}, nil
	}
	if chosen == "" {
		list, err := policiesToCheck(req, "")
		if err != nil {
			return nil, err
		}
		return findKeysOrHash(req, text, "", list)
	}
	p, err := req.policy(chosen)
	if err != nil {
		req.Problem = api.AsProblem(err) // keep the form
		return &search{}, nil
	}
	return findKeysOrHash(req, text, chosen, api.PolicyList{Policies: []api.Policy{p}, Total: 1})
}

// findKeysOrHash leads to the page of text's hash if that is known, and no key contains text.
func findKeysOrHash(req *pageRequest, text, only string, list api.PolicyList) (any, error) {
	s, err := findKeys(req, text, only, list)
	if err == nil && len(s.Matches) == 0 {
		if to := pageOfHash(req, text, list); to != "" {
			return to, nil
		}
		if req.CallerKey("contains") != "" {
			return req.pageOfCaller("contains"), nil
		}
	}
	return s, err
}

// findKeys searches the policies in list. If only isn't "", it also ignores the takes and denials of other policies.
func findKeys(req *pageRequest, text, only string, list api.PolicyList) (*search, error) {
	s := &search{Text: text, limit: maxMatches}
	ids, err := s.run(req, only, list, searchTime)
	for _, id := range ids {
		s.Matches = append(s.Matches, match{id[0], id[1], s.found[id]})
	}
	return s, err
}

// run fills s.found, and returns its keys, the shortest first.
func (s *search) run(req *pageRequest, only string, list api.PolicyList, timeout time.Duration) ([][2]string, error) {
	s.Unchecked, s.found = list.Total-len(list.Policies), map[[2]string][]string{}
	if err := s.readActivity(req, only); err != nil {
		return nil, err
	}
	req, cancel := req.within(timeout)
	defer cancel()
	hasUsage := len(list.Policies) == 0 || s.readUsage(req, fullNames(list.Policies...)...) == nil
	for _, p := range list.Policies {
		err := s.readCredits(req, &p)
		if !hasUsage { // each policy alone may still work
			for _, name := range fullNames(p) {
				err = cmp.Or(err, s.readUsage(req, name))
			}
		}
		if err != nil {
			s.Unfinished = append(s.Unfinished, p.Name)
		}
	}
	for _, p := range list.Policies {
		if s.readOverrides(req, p.Name) != nil && !slices.Contains(s.Unfinished, p.Name) {
			s.Unfinished = append(s.Unfinished, p.Name)
		}
	}
	return s.trim(), nil
}

// spelling returns text if a part of some match is exactly that, or else the only part in another case, or "".
func (s *search) spelling(text string, partOf func(key string) string) string {
	var found []string
	for _, m := range s.Matches {
		if part := partOf(m.Key); strings.EqualFold(part, text) && !slices.Contains(found, part) {
			found = append(found, part)
		}
	}
	switch {
	case slices.Contains(found, text):
		return text
	case len(found) == 1:
		return found[0]
	}
	return ""
}

func wholeKey(key string) string { return key }

func shortestFirst(a, b [2]string) int {
	return cmp.Or(cmp.Compare(len(a[0]), len(b[0])), slices.Compare(a[:], b[:]))
}

// trim cuts s.found down to its limit, and returns its keys in order.
func (s *search) trim() [][2]string {
	ids := slices.SortedFunc(maps.Keys(s.found), shortestFirst)
	if len(ids) <= s.limit {
		return ids
	}
	s.HasMore, s.cut = true, ids[s.limit]
	for _, id := range ids[s.limit:] {
		delete(s.found, id)
	}
	return ids[:s.limit]
}

// add notes a key, if it matches.
func (s *search) add(key, policy, source string) {
	id := [2]string{key, policyOf(policy)}
	isCut := s.HasMore && shortestFirst(id, s.cut) >= 0
	if isCut || s.tag != "" && api.Tag(key) != s.tag {
		return
	}
	if strings.Contains(strings.ToLower(key), strings.ToLower(s.Text)) && !slices.Contains(s.found[id], source) {
		id[0] = strings.Clone(key)
		s.found[id] = append(s.found[id], source)
	}
	if len(s.found) > 2*s.limit {
		s.trim()
	}
}

// readActivity finds keys whose limits may have refilled, so that they have no usage.
func (s *search) readActivity(req *pageRequest, policy string) error {
	top, err := req.busiestKeys(policy)
	for _, k := range top.Keys {
		s.add(k.Key, k.Policy, "recent takes")
	}
	var list api.DenialList
	target := fmt.Sprintf("/v1/denials?since=168h&limit=%d%s", api.MaxDenials, policyFilter(policy))
	err = cmp.Or(err, req.get(target, &list))
	for _, d := range list.Denials {
		s.add(d.Key, d.Policy, "denials")
	}
	return err
}

func (s *search) readUsage(req *pageRequest, policies ...string) error {
	if err := req.Context().Err(); err != nil {
		return err
	}
	add := func(key, policy string) { s.add(key, policy, "usage") }
	err := req.searchUsage(req.Context(), policies, s.Text, s.tag, add)
	if err != nil && api.AsProblem(err).Code == api.NoLeader {
		req.noteOutage()
	}
	return err
}

// fullNames returns the names of some policies and of their anonymous parts.
func fullNames(policies ...api.Policy) (names []string) {
	for _, b := range bucketsIn(api.PolicyList{Policies: policies}) {
		names = append(names, b.part.Name)
	}
	return names
}

// isForOthers reports whether o is for a group of keys that has no page.
func isForOthers(o api.Override) bool { return overrides.IsShared(o) && tagOfPattern(o.Key) == "" }

func (s *search) readOverrides(req *pageRequest, policy string) error {
	query := url.Values{"contains": {s.Text}}
	for read := 0; req.Context().Err() == nil; {
		var list api.OverrideList
		if err := req.get("/v1/policies/"+policy+"/overrides?"+query.Encode(), &list); err != nil {
			return err
		}
		read += len(list.Overrides) + len(list.Bans)
		for _, o := range slices.DeleteFunc(list.Overrides, isForOthers) {
			s.add(o.Key, policy, "overrides")
		}
		for _, o := range slices.DeleteFunc(list.Bans, isForOthers) {
			s.add(o.Key, policy, "bans")
		}
		// A text such as "cus" may match a million plans, and the page then asks for more of the name anyway.
		if list.After == "" || s.HasMore && read > s.limit {
			return nil
		}
		query.Set("after", list.After)
	}
	return req.Context().Err()
}

// busiestKeys returns as many of the keys with recent takes as the API offers. The policy may be "".
func (req *pageRequest) busiestKeys(policy string) (top api.Top, err error) {
	err = req.get(fmt.Sprintf("/v1/top?by=taken&n=%d%s", api.MaxTop, policyFilter(policy)), &top)
	return top, err
}

// policyFilter returns the end of a query that selects one policy, or all if the name is "".
func policyFilter(name string) string {
	if name == "" {
		return ""
	}
	return "&policy=" + url.QueryEscape(name)
}

package dashboard

import (
	"cmp"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
)

const (
	// searchTime bounds a search, because listing a policy's usage reads every bucket. It is well below the time that
	// the server allows for a response.
	searchTime = 10 * time.Second
	maxMatches = 50 // that a page shows
)

// match is a key that a search has found in a policy.
type match struct {
	Key, Policy string
	FoundIn     []string // such as "usage"
}

// search finds keys by a part of their name. The store has no list of all keys, so it asks everything that knows some.
type search struct {
	Text       string
	Matches    []match  // the shortest keys first, because they are closest to Text
	HasMore    bool     // than Matches
	Unfinished []string // the policies that an error or searchTime has cut short
	Unchecked  int      // how many policies were left out; see maxPolicies

	tag   string                 // if set, a key must have it
	found map[[2]string][]string // by key and policy
}

// searchPage searches the chosen policy, or else the first maxPolicies.
func searchPage(req *pageRequest) (any, error) {
	text, chosen := strings.TrimSpace(req.FormValue("contains")), strings.TrimSpace(req.FormValue("policy"))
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
	s := &search{Text: text}
	ids, err := s.run(req, only, list, searchTime)
	s.HasMore = s.HasMore || len(ids) > maxMatches
	for _, id := range ids[:min(maxMatches, len(ids))] {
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
	for _, p := range list.Policies {
		if req.Context().Err() != nil || cmp.Or(s.readCredits(req, &p), s.readUsage(req, &p)) != nil {
			s.Unfinished = append(s.Unfinished, p.Name)
		}
	}
	for _, p := range list.Policies { // these come last, because a million plans take long to read
		if s.readOverrides(req, p.Name) != nil && !slices.Contains(s.Unfinished, p.Name) {
			s.Unfinished = append(s.Unfinished, p.Name)
		}
	}
	return slices.SortedFunc(maps.Keys(s.found), func(a, b [2]string) int {
		return cmp.Or(cmp.Compare(len(a[0]), len(b[0])), slices.Compare(a[:], b[:]))
	}), nil
}

// add notes a key, if it matches.
func (s *search) add(key, policy, source string) {
	id := [2]string{key, policyOf(policy)}
	if s.tag != "" && api.Tag(key) != s.tag {
		return
	}
	if strings.Contains(strings.ToLower(key), strings.ToLower(s.Text)) && !slices.Contains(s.found[id], source) {
		s.found[id] = append(s.found[id], source)
	}
}

// readActivity finds keys whose limits may have refilled, so that they have no usage.
func (s *search) readActivity(req *pageRequest, policy string) error {
	top, err := req.busiestKeys(policy)
	for _, k := range top.Keys {
		s.add(k.Key, k.Policy, "recent takes")
	}
	var list api.DenialList
	target := fmt.Sprintf("/v1/denials?since=168h&limit=%d&policy=%s", api.MaxDenials, url.QueryEscape(policy))
	err = cmp.Or(err, req.get(target, &list))
	for _, d := range list.Denials {
		s.add(d.Key, d.Policy, "denials")
	}
	return err
}

func (s *search) readUsage(req *pageRequest, p *api.Policy) error {
	names := []string{p.Name}
	if p.Anonymous != nil {
		names = append(names, api.Anonymous(p.Name))
	}
	for _, name := range names {
		var list api.UsageList
		query := url.Values{"policy": {name}, "search": {s.Text}, "window": {api.WindowAll}}
		if s.tag != "" {
			query.Set("tag", s.tag)
			query.Set("limit", fmt.Sprint(api.MaxUsageRows))
		}
		if err := req.get("/v1/usage?"+query.Encode(), &list); err != nil {
			return err
		}
		s.HasMore = s.HasMore || list.Total > len(list.Usage)
		for _, u := range list.Usage {
			if !u.Overflow {
				s.add(u.Key, name, "usage")
			}
		}
	}
	return nil
}

func (s *search) readOverrides(req *pageRequest, policy string) error {
	for after := ""; req.Context().Err() == nil; {
		var list api.OverrideList
		if err := req.get("/v1/policies/"+policy+"/overrides?after="+url.QueryEscape(after), &list); err != nil {
			return err
		}
		for _, o := range slices.DeleteFunc(list.Overrides, isShared) {
			s.add(o.Key, policy, "overrides")
		}
		for _, o := range slices.DeleteFunc(list.Bans, isShared) {
			s.add(o.Key, policy, "bans")
		}
		if after = list.After; after == "" {
			return nil
		}
	}
	return req.Context().Err()
}

// busiestKeys returns as many of the keys with recent takes as the API offers. The policy may be "".
func (req *pageRequest) busiestKeys(policy string) (top api.Top, err error) {
	err = req.get(fmt.Sprintf("/v1/top?by=taken&n=%d&policy=%s", api.MaxTop, url.QueryEscape(policy)), &top)
	return top, err
}

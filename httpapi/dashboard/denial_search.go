package dashboard

import (
	"cmp"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
)

// denialSearch is the denials page. If its form has a problem, the table is empty.
type denialSearch struct {
	Table denialTable
	Form  form
	IsCut bool // further rows may match too
}

const denialRows = 100

func denialsPage(req *pageRequest) (any, error) {
	var t denialTable
	query, mistake := denialQuery(req)
	if mistake.Problem != nil {
		req.Problem = mistake.Problem
		return denialSearch{Form: mistake}, nil
	}
	query.Set("limit", strconv.Itoa(denialRows))
	query.Set("shadowed", strconv.FormatBool(req.FormValue("real") == ""))
	if err := t.load(req, query); err != nil {
		return nil, err
	}
	if slices.ContainsFunc(t.Incomplete, func(gap string) bool { return strings.Contains(gap, "could not be read") }) {
		req.noteOutage()
	}
	if len(t.Denials) > 0 {
		t.loadPolicies(req)
		return denialSearch{Table: t, IsCut: len(t.Denials) == denialRows}, nil
	}

	// Only an empty result shows a mistake: keys can have spaces, and deleted policies keep their denials.
	if to := pageOfLikelyFilter(req, query); to != "" {
		return to, nil
	}
	if req.CallerKey("key") != "" {
		return req.pageOfCaller("key"), nil
	}
	if req.Problem = req.unknownPolicy(query.Get("policy")); req.Problem != nil {
		return denialSearch{Form: form{Problem: req.Problem, field: "policy"}}, nil
	}
	return denialSearch{Table: t}, nil
}

// pageOfLikelyFilter returns the same search with its key or its tag trimmed or in a known case, or with
// a customer's name moved from the key to the tag. It returns "" if there is no likelier search.
func pageOfLikelyFilter(req *pageRequest, query url.Values) redirect {
	key, tag := query.Get("key"), query.Get("tag")
	if !req.mayMeanOther() || key+tag == "" {
		return ""
	}
	req, cancel := req.within(glanceTime) // unlike the denials, this needs a majority
	defer cancel()
	list, _ := policiesToCheck(req, "") // without policies, the search still covers recent takes and denials
	meantKey, meantTag := trimPasted(key), trimPasted(tag)
	if meantKey != "" {
		s, _ := findKeys(req, meantKey, "", list)
		known := s.spelling(meantKey, wholeKey)
		if customer := s.spelling(meantKey, tagOf); known == "" && customer != "" && tag == "" {
			filters := req.URL.Query()
			filters.Del("key")
			filters.Set("tag", customer)
			return redirect(req.URL.Path + "?" + filters.Encode())
		}
		meantKey = cmp.Or(known, meantKey)
	}
	if meantKey != key {
		return req.pageOfMeant("key", meantKey)
	}
	if meantTag != "" {
		meantTag = cmp.Or(findTag(req, meantTag, list), meantTag)
	}
	if meantTag != tag {
		return req.pageOfMeant("tag", meantTag)
	}
	return ""
}

// denialQuery returns the parameters of GET /v1/denials that the form asks for, or the form's mistake.
func denialQuery(req *pageRequest) (query url.Values, mistake form) {
	query = req.filledIn("key", "by")
	check := func(field string, err error) {
		if err != nil {
			mistake = form{Problem: api.AsProblem(err), field: field}
		}
	}
	if tag := api.Tag(req.FormValue("tag")); tag != "" { // without its braces
		query.Set("tag", tag)
		check("tag", api.CheckTag(tag))
	}
	if name := req.pastedName("policy"); name != "" {
		query.Set("policy", name)
		check("policy", cmp.Or(policy.CheckName(policyOf(name)), req.identity.AdmitPolicy(name)))
	}
	// The form's times have no seconds or zone, and the period includes its last minute.
	for field, seconds := range map[string]string{"since": ":00Z", "until": ":59.999Z"} {
		if minute := req.FormValue(field); minute != "" {
			query.Set(field, minute+seconds)
			if parseTime(query.Get(field)).IsZero() {
				check(field, api.NewProblem(api.InvalidRequest, "enter a time such as 2026-12-24T14:00"))
			}
		}
	}
	switch since, until := parseTime(query.Get("since")), parseTime(query.Get("until")); {
	case !until.IsZero() && until.Before(since):
		check("until", api.NewProblem(api.InvalidRequest, "the period ends before it starts"))
	case since.After(time.Now()):
		check("since", api.NewProblem(api.InvalidRequest, "this is in the future; enter the time in UTC"))
	}
	return query, mistake
}

// unknownPolicy returns a problem if the catalog confirms that a name in a filter belongs to no policy.
func (req *pageRequest) unknownPolicy(name string) *api.Problem {
	if name == "" || name == policy.AdHocLabel {
		return nil
	}
	req, cancel := req.within(catalogTimeout)
	defer cancel()
	if _, err := req.policy(policyOf(name)); err != nil && api.AsProblem(err).Code == api.UnknownPolicy {
		return api.NewProblem(api.UnknownPolicy, "there is no policy %q; check its name, or clear this field", name)
	}
	return nil
}

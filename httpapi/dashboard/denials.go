package dashboard

import (
	"net/url"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/overrides"
)

// catalogTimeout is how long a list of denials waits for the catalog, which needs a majority while the denials don't.
const catalogTimeout = 2 * time.Second

// denialTable is a list of denials with the limits of their policies, because denials don't name their units.
type denialTable struct {
	api.DenialList
	limits map[string][]api.Limit // by the name of a policy or its anonymous part
	KeyTag string                 // of the one key that was searched, or ""
	edits  []string               // by index in Denials; see [overrides.EditsSince]
}

// load searches the denials.
func (t *denialTable) load(req *pageRequest, query url.Values) error {
	t.KeyTag = searchableTag(query.Get("key"))
	return req.get("/v1/denials?include=rule&"+query.Encode(), &t.DenialList)
}

// loadRecent is like load, for the latest denials of a key or a tag.
func (t *denialTable) loadRecent(req *pageRequest, filter, value string) error {
	return t.load(req, url.Values{filter: {value}, "since": {"168h"}, "limit": {"20"}})
}

// loadPolicies reads the policies of the denials, and their histories. If it times out, the amounts show as plain
// numbers.
func (t *denialTable) loadPolicies(req *pageRequest) {
	req, cancel := req.within(catalogTimeout)
	defer cancel()
	t.limits = map[string][]api.Limit{}
	editsSince := overrides.EditsSince(func(policy string) (history api.RevisionList, err error) {
		err = req.get("/v1/policies/"+policy+"/revisions", &history)
		return history, err
	})
	for _, d := range t.Denials {
		t.edits = append(t.edits, editsSince(d))
		name := policyOf(d.Policy)
		if _, done := t.limits[name]; done || req.Context().Err() != nil {
			continue
		}
		p, _ := req.policy(name) // it may also be deleted
		t.limits[name] = slices.Concat(p.Limits, p.Pool)
		if a := p.Anonymous; a != nil {
			t.limits[api.Anonymous(name)] = slices.Concat(a.Limits, a.Pool)
		}
	}
}

// denial is an [api.Denial] with what a page needs to show it.
type denial struct {
	api.Denial
	Unit     string // of the limit that has denied, or ""
	Edits    string // since the first denial, or ""
	IsBanned bool   // the key is known to have been banned then; the record doesn't tell a ban from a deny
}

// recent sums up one key's denials in a policy that have lasted into the last hour. It returns one for each limit, the
// latest first.
func (t denialTable) recent(policy string) (sums []denial) {
	rows := t.Rows()
	slices.SortStableFunc(rows, func(a, b denial) int { return b.Last.Compare(a.Last) })
	for _, d := range rows {
		if d.Policy != policy || d.Shadowed || time.Since(d.Last) > time.Hour {
			continue
		}
		i := slices.IndexFunc(sums, func(sum denial) bool { return sum.LimitName == d.LimitName })
		if i < 0 {
			sums = append(sums, d)
			continue
		}
		sums[i].Count += d.Count
		if d.First.Before(sums[i].First) {
			sums[i].First = d.First
		}
	}
	return sums
}

// Rows returns the denials with their units.
func (t denialTable) Rows() (rows []denial) {
	for i, d := range t.Denials {
		rows = append(rows, denial{Denial: d, Unit: unitOf(t.limits[d.Policy], d.LimitName), Edits: t.edits[i]})
	}
	return rows
}

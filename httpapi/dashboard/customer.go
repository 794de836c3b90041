package dashboard

import (
	"maps"
	"net/url"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rlstore/rlstore/api"
)

const (
	// glanceTime bounds the search for a tag on a key's page, because most keys aren't tags.
	glanceTime = 2 * time.Second

	keysPerPage = 100 // of a customer; each costs a peek in each of its policies
)

// customer is one page of the keys that have a tag.
type customer struct {
	Tag      string
	Keys     []member
	Total    int
	NextPage int // 0 on the last one
	*search
}

// member is a key of a customer.
type member struct {
	Key     string
	Buckets []*bucket // in the policies that know it
}

// lists reports whether the page has the key of m. c may be nil.
func (c *customer) lists(m match) bool {
	return c != nil && slices.ContainsFunc(c.Keys, func(k member) bool { return k.Key == m.Key })
}

func customerPage(req *pageRequest) (any, error) {
	tag := req.FormValue("tag")
	if err := api.CheckKey(tag); err != nil {
		return nil, err
	}
	list, err := policiesToCheck(req, "")
	if err != nil {
		return nil, err
	}
	return findCustomer(req, tag, list, searchTime)
}

// findCustomer looks for the keys with a tag in some policies.
func findCustomer(req *pageRequest, tag string, list api.PolicyList, timeout time.Duration) (*customer, error) {
	c := &customer{Tag: tag, search: &search{Text: "{" + tag + "}", tag: tag, limit: api.MaxUsageRows}}
	ids, err := c.run(req, "", list, timeout)
	if err != nil {
		return nil, err
	}
	policies := map[string]*api.Policy{}
	for i, p := range list.Policies {
		policies[p.Name] = &list.Policies[i]
	}
	buckets := map[string][]*bucket{} // by key
	for _, id := range ids {
		if p := policies[id[1]]; p != nil {
			buckets[id[0]] = append(buckets[id[0]], newBucket(p, false))
		}
	}

	keys := slices.Sorted(maps.Keys(buckets))
	page := int(min(max(0, req.formInt("page")), int64(len(keys)/keysPerPage)))
	c.Total, keys = len(keys), keys[page*keysPerPage:]
	if len(keys) > keysPerPage {
		keys, c.NextPage = keys[:keysPerPage], page+1
	}
	var calls errgroup.Group
	calls.SetLimit(16)
	for _, key := range keys {
		c.Keys = append(c.Keys, member{key, buckets[key]})
		for _, b := range buckets[key] {
			calls.Go(func() error {
				b.explain(req, key)
				b.loadCredits(req, key)
				return nil
			})
		}
	}
	return c, calls.Wait()
}

// readCredits finds the keys with the tag that have only bought credits so far.
func (s *search) readCredits(req *pageRequest, p *api.Policy) (err error) {
	var list api.CreditList
	if s.tag != "" && slices.ContainsFunc(p.Limits, hasCredits) {
		err = req.get("/v1/credits?"+url.Values{"policy": {p.Name}, "tag": {s.tag}}.Encode(), &list)
	}
	for _, g := range list.Grants {
		s.add(g.Key, p.Name, "credits")
	}
	return err
}

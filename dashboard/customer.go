package dashboard

import (
	"cmp"
	"net/url"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rlstore/rlstore/api"
)

const (
	// glanceTime bounds the search for a tag on a key's page, because most keys aren't tags.
	glanceTime = 2 * time.Second

	keysPerPage = 100 // of a customer; each costs a peek
)

// customer is one page of the keys that have a tag.
type customer struct {
	Tag      string
	Buckets  []*bucket
	Total    int
	NextPage int // 0 on the last one
	*search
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
	c := &customer{Tag: tag, search: &search{Text: "{" + tag + "}", tag: tag}}
	ids, err := c.run(req, "", list, timeout)
	if err != nil {
		return nil, err
	}
	var all []*bucket
	for _, id := range ids {
		if i := slices.IndexFunc(list.Policies, func(p api.Policy) bool { return p.Name == id[1] }); i >= 0 {
			b := newBucket(&list.Policies[i], false)
			b.Key, b.Policy, all = id[0], id[1], append(all, b)
		}
	}

	slices.SortFunc(all, func(a, b *bucket) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Key, b.Key)) })
	page := int(min(max(0, req.formInt("page")), int64(len(all)/keysPerPage)))
	if c.Total, c.Buckets = len(all), all[page*keysPerPage:]; len(c.Buckets) > keysPerPage {
		c.Buckets, c.NextPage = c.Buckets[:keysPerPage], page+1
	}
	var calls errgroup.Group
	calls.SetLimit(16)
	for _, b := range c.Buckets {
		calls.Go(func() error {
			b.explain(req, b.Key)
			b.loadCredits(req, b.Key)
			return nil
		})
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

package dashboard

import (
	"cmp"
	"maps"
	"net/url"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rlstore/rlstore/api"
)

const (
	// glanceTime bounds a search that the visitor didn't request, such as for a tag on a key's page.
	glanceTime = 2 * time.Second

	keysPerPage = 100 // of a customer; each costs a peek in each of its policies
)

// customer is one page of the keys that have a tag.
type customer struct {
	Tag      string
	Keys     []member
	Total    int
	NextPage int    // 0 on the last one
	Missed   string // one of the keys that don't start with the tag, so that its pattern misses them, or ""
	HasTerms bool   // its pattern has an override or a ban
	*search

	// Only on the customer's own page, and only if a pattern can stand for the tag.
	Accounts []*bucket // the tag's pattern in the chosen policy, and in those with plans or a record of the customer
	Idle     []string  // the policies with plans beyond maxIdlePolicies
	Unseen   []string  // the other policies
	Denials  *denialTable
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

// IsUnknown reports whether a finished search has found nothing about the tag.
func (c *customer) IsUnknown() bool {
	hasDenials := c.Denials != nil && len(c.Denials.Denials) > 0
	return len(c.found) == 0 && len(c.Unfinished) == 0 && !hasDenials
}

// KeysWithOverride returns the keys on this page that have their own override in a policy.
func (c *customer) KeysWithOverride(policy string) (keys []string) {
	for _, m := range c.Keys {
		if slices.ContainsFunc(m.Buckets, func(b *bucket) bool { return b.Name == policy && b.ownStack() != nil }) {
			keys = append(keys, m.Key)
		}
	}
	return keys
}

// OwnKeyIn returns the key that consists of the tag, such as {acme}, if a policy has a record of it, or else "".
func (c *customer) OwnKeyIn(policy string) string {
	if key := "{" + c.Tag + "}"; c.found[[2]string{key, policy}] != nil {
		return key
	}
	return ""
}

func customerPage(req *pageRequest) (any, error) {
	tag := api.Tag(req.FormValue("tag")) // accepts {acme} for acme
	if err := api.CheckKey(tag); err != nil {
		return nil, err
	}
	list, err := policiesToCheck(req, req.pastedName("policy"))
	if err != nil {
		return nil, err
	}
	c, err := findCustomer(req, tag, list, searchTime)
	if err == nil && len(c.found) == 0 && req.mayMeanOther() {
		meant := trimPasted(tag)
		if req.pastedName("policy") == "" && len(c.Unfinished) == 0 { // a second search would time out too
			meant = cmp.Or(findTag(req, meant, list), meant)
		}
		if meant != tag {
			return req.pageOfMeant("tag", meant), nil
		}
	}
	pattern, tagErr := api.TagPattern(tag)
	if err != nil || tagErr != nil {
		return c, err
	}
	c.loadAccounts(req, pattern, list)
	c.Denials = new(denialTable)
	err = c.Denials.loadRecent(req, "tag", tag)
	c.Denials.loadPolicies(req)
	return c, err
}

// findTag returns the [search.spelling] of a known tag.
func findTag(req *pageRequest, text string, list api.PolicyList) string {
	s, _ := findKeys(req, "{"+text+"}", "", list) // the page that the visitor gets instead shows errors
	return s.spelling(text, tagOf)
}

// loadAccounts reads the plans and bans that apply to all of the customer's keys.
func (c *customer) loadAccounts(req *pageRequest, pattern string, list api.PolicyList) {
	var accounts []*bucket
	var calls errgroup.Group
	calls.SetLimit(16)
	for _, p := range list.Policies {
		b := newBucket(&p, false)
		b.Tag = c.Tag
		accounts = append(accounts, b)
		calls.Go(func() error {
			b.explain(req, pattern)
			return nil
		})
	}
	calls.Wait()
	isShown := map[string]bool{req.pastedName("policy"): true}
	for id := range c.found {
		isShown[id[1]] = true
	}
	plans := map[string]bool{} // of the policies that know the customer
	var others []*bucket
	for _, b := range accounts {
		if !isShown[b.Name] && !b.isNamed(pattern) {
			others = append(others, b)
			continue
		}
		c.Accounts = append(c.Accounts, b)
		for _, plan := range b.Plans() {
			plans[plan] = true
		}
	}
	c.addIdleAccounts(others, plans)
}

// addIdleAccounts shows a few of the policies without a record of the customer, which leaves no trace in a short limit
// while it is idle. Those with one of the customer's plans on offer come first.
func (c *customer) addIdleAccounts(accounts []*bucket, plans map[string]bool) {
	rank := func(b *bucket) int {
		if slices.ContainsFunc(b.Plans(), func(plan string) bool { return plans[plan] }) {
			return 0
		}
		return 1
	}
	slices.SortStableFunc(accounts, func(a, b *bucket) int { return rank(a) - rank(b) })
	room := maxIdlePolicies
	for _, b := range accounts {
		hasPlans := len(b.Plans()) > 0
		switch {
		case room > 0 && (hasPlans || b.Problem != nil):
			room--
			c.Accounts = append(c.Accounts, b)
		case hasPlans && b.Problem == nil:
			c.Idle = append(c.Idle, b.Name)
		default:
			c.Unseen = append(c.Unseen, b.Name)
		}
	}
}

// deniedCustomer returns the buckets of {acme} that would deny a take, given another key with that tag. Only the
// application knows whether that key's takes also charge them.
func deniedCustomer(req *pageRequest, key string, list api.PolicyList) (buckets []*bucket) {
	tag := tagOf(key)
	customerKey := "{" + tag + "}"
	if tag == "" || key == customerKey {
		return nil
	}
	var calls errgroup.Group
	calls.SetLimit(16)
	for _, p := range list.Policies {
		b := newBucket(&p, false)
		buckets = append(buckets, b)
		calls.Go(func() error {
			b.explain(req, customerKey)
			if b.NeedsTopUp() {
				b.loadCredits(req, customerKey)
			}
			return nil
		})
	}
	calls.Wait()
	return slices.DeleteFunc(buckets, func(b *bucket) bool {
		isUnusedPrepaid := b.NeedsTopUp() && !b.hasTraces() // such a policy denies every unknown key
		return !b.IsDenied() || isUnusedPrepaid
	})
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
		if tagOfPattern(id[0]) != "" {
			c.HasTerms = true
		} else if p := policies[id[1]]; p != nil {
			buckets[id[0]] = append(buckets[id[0]], newBucket(p, false))
		}
	}

	keys := slices.Sorted(maps.Keys(buckets))
	if i := slices.IndexFunc(keys, func(key string) bool { return leadingTag(key) == "" }); i >= 0 {
		c.Missed = keys[i]
	}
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

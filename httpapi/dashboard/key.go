package dashboard

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/overrides"
)

// maxPolicies limits how many policies a page searches for a key. Each costs a peek.
const maxPolicies = 200

// maxIdlePolicies limits how many policies get forms on a page only because they have plans.
const maxIdlePolicies = 5

// hasUsage reports whether the key has spent tokens. A pool or an overflow bucket only shows that some key has.
func (b *bucket) hasUsage() bool {
	spent := b.Source != api.SourceOverflow && slices.ContainsFunc(b.Levels(), func(l level) bool {
		return l.Own != nil && (l.Used > 0 || l.Remaining+l.Headroom < l.Limit)
	})
	return spent || b.Histories != nil
}

// hasTraces reports whether the cluster shows that the key was used.
func (b *bucket) hasTraces() bool {
	isHeldBack := b.BlockedForMS > 0 || b.PausedForMS > 0
	return b.hasUsage() || isHeldBack || len(b.Wallet.Grants) > 0
}

// isNamed reports whether an override, a ban or a recent change is for exactly this key.
func (b *bucket) isNamed(key string) bool {
	return slices.ContainsFunc(b.Stack(), func(l layer) bool { return l.Override.Key == key }) ||
		slices.ContainsFunc(b.changes, func(r api.PolicyRevision) bool { return r.Override == key })
}

// needsCard reports whether the page has more to say about the bucket than that nothing is known.
func (b *bucket) needsCard() bool {
	return b.Seen || b.Problem != nil || b.HistoryProblem != nil || b.CreditProblem != nil ||
		!b.Passes && !b.NeedsTopUp() && b.Source != api.SourceOverride || b.Source == api.SourceOverflow ||
		slices.ContainsFunc(b.Stack(), b.earnsCard) && !b.Anonymous
}

// earnsCard reports whether a layer is a reason to show the bucket. The override of the key's tag isn't, because a
// customer has one in each of its policies, including those that never charge this key.
func (b *bucket) earnsCard(l layer) bool {
	pattern, err := api.TagPattern(leadingTag(b.Key))
	isOfTag := err == nil && l.Override.Key == pattern
	return overrides.IsBan(&l.Override) || !isOfTag && !l.Hidden
}

// keyData is what the key page shows.
type keyData struct {
	Key       string
	Buckets   []*bucket // those that need a card, and the one the visitor asked for
	Idle      []string  // the policies that share a plan with those, beyond maxIdlePolicies
	Unseen    []string  // the other policies
	OtherHash []string  // the policies that are left out; see [bucket.expectsOtherHash]
	Unchecked int       // how many policies were not searched; see maxPolicies
	Denials   denialTable
	Timeline  []entry
	Similar   *search   // set if nothing is known about the key, which may be only a part of one
	Customer  *customer // set if the key may be the tag of others

	DeniedCustomer []*bucket // the key that consists of this key's tag, in the policies that would deny it

	IsOnlyATag bool // then links to it would lead support to change the wrong key
}

// searchableTag is like [tagOf], but returns "" for a tag that the API rejects, such as "a*".
func searchableTag(key string) string {
	if tag := tagOf(key); api.CheckTag(tag) == nil {
		return tag
	}
	return ""
}

// leadingTag returns a key's tag if that tag's plans and bans cover the key, or "".
func leadingTag(key string) string {
	if tag := searchableTag(key); strings.HasPrefix(key, "{"+tag+"}") {
		return tag
	}
	return ""
}

// tagOfPattern returns acme for {acme}*, and "" for anything that isn't the pattern of a customer.
func tagOfPattern(key string) string {
	if tag := searchableTag(key); tag != "" && key == "{"+tag+"}*" {
		return tag
	}
	return ""
}

// tagOf returns a key's tag, or "" if it has none.
func tagOf(key string) string {
	if tag := api.Tag(key); tag != key {
		return tag
	}
	return ""
}

// keyPage looks a key up in the first maxPolicies policies, and in the one that the visitor has chosen.
func keyPage(req *pageRequest) (any, error) {
	data := keyData{Key: req.FormValue("key")}
	chosen := req.pastedName("policy")
	mayMeanOther := req.mayMeanOther()
	trimmed := trimPasted(data.Key)
	mayMeanTrimmed := mayMeanOther && trimmed != data.Key && trimmed != ""
	if tag := tagOfPattern(data.Key); tag != "" && mayMeanOther {
		return req.pageOfCustomer(tag), nil
	}
	if err := api.CheckKey(data.Key); err != nil && mayMeanTrimmed {
		return req.pageOfMeant("key", trimmed), nil
	} else if err != nil {
		return nil, err
	}
	list, err := policiesToCheck(req, chosen)
	if err != nil {
		return nil, err
	}
	data.Unchecked = list.Total - len(list.Policies)
	buckets := bucketsIn(list)

	var calls, listings errgroup.Group
	calls.SetLimit(16)
	listings.SetLimit(4) // each reserves megabytes of the visitor's memory share
	for _, b := range buckets {
		calls.Go(func() error {
			b.explain(req, data.Key)
			b.loadCredits(req, data.Key)
			b.loadChanges(req)
			return nil
		})
	}
	calls.Go(func() error { return data.Denials.loadRecent(req, "key", data.Key) })
	var top api.Top
	calls.Go(func() (err error) {
		top, err = req.busiestKeys("")
		return err
	})
	calls.Go(func() error {
		data.DeniedCustomer = deniedCustomer(req, data.Key, list)
		return nil
	})
	err = calls.Wait()
	for _, b := range buckets {
		listings.Go(func() error {
			b.loadHistory(req, data.Key)
			return nil
		})
	}
	if err := cmp.Or(err, listings.Wait()); err != nil {
		return nil, err
	}

	data.Denials.loadPolicies(req)
	active := activePolicies(data.Key, top, data.Denials.DenialList)
	refills := []string{"reset", "reset-resume", "unblock", "refill", "resume"}
	if done := req.FormValue("done"); slices.Contains(refills, done) || strings.HasPrefix(done, "refund") {
		active[chosen] = true // that may have removed the last trace
	}
	known := len(active) > 0
	for _, b := range buckets {
		b.Seen = b.hasTraces() || active[b.part.Name]
		b.RecentDenials = data.Denials.recent(b.part.Name)
		known = known || b.Seen || b.Problem != nil || b.HistoryProblem != nil ||
			b.isNamed(data.Key)
	}
	plans := plansOnOffer(data.Key, buckets)
	idle := 0
	for _, b := range buckets {
		sharesPlan := slices.ContainsFunc(b.Plans(), func(plan string) bool { return plans[plan] })
		switch {
		case b.expectsOtherHash(req.FormValue("hashed")) && !b.Seen && !b.isNamed(data.Key):
			data.OtherHash = append(data.OtherHash, b.Name)
		case b.needsCard(), b.Name == chosen && (!b.Anonymous || b.mayBeAnonymous()):
			data.Buckets = append(data.Buckets, b)
		case sharesPlan && idle < maxIdlePolicies:
			idle++
			data.Buckets = append(data.Buckets, b)
		case sharesPlan:
			data.Idle = append(data.Idle, b.Name)
		case !b.Anonymous:
			data.Unseen = append(data.Unseen, b.Name)
		}
	}
	data.OtherHash = slices.Compact(data.OtherHash) // a policy's anonymous part follows it
	sortCards(data.Buckets, chosen)
	if mayMeanTrimmed && !known {
		return req.pageOfMeant("key", trimmed), nil
	}
	if caller := req.CallerKey("key"); caller != "" && mayMeanOther && !known && isKnown(req, caller, "", list) {
		return req.pageOfCaller("key"), nil
	}
	if !known && req.Method == http.MethodGet && chosen == "" {
		if to := pageOfHash(req, data.Key, list); to != "" {
			return to, nil
		}
	}
	data.Timeline = newTimeline(data.Key, buckets, data.Denials, time.Now())
	if tag := strings.Trim(data.Key, "{} "); chosen == "" && tag != "" && !strings.ContainsAny(tag, "{}") {
		if data.Customer, err = findCustomer(req, tag, list, glanceTime); err != nil {
			return nil, err
		}
	}
	data.IsOnlyATag = !known && data.Customer != nil && data.Customer.Total > 0
	if known || chosen != "" || trimmed == "" {
		return data, nil
	}
	data.Similar, err = findKeys(req, trimmed, "", list)
	data.Similar.Matches = slices.DeleteFunc(data.Similar.Matches, data.Customer.lists)
	if mayMeanOther && !data.IsOnlyATag && len(data.Similar.Matches) > 0 {
		if to := data.pageOfSimilar(req, list); to != "" {
			return to, nil
		}
	}
	return data, err
}

// pageOfSimilar returns the page of the customer or the key that an unknown key probably means, or "".
func (d *keyData) pageOfSimilar(req *pageRequest, list api.PolicyList) redirect {
	if d.Customer != nil {
		if tag := findTag(req, d.Customer.Tag, list); tag != "" {
			return req.pageOfCustomer(tag)
		}
	}
	if key := d.Similar.spelling(d.Key, wholeKey); key != "" && key != d.Key {
		return req.pageOfMeant("key", key)
	}
	return ""
}

// plansOnOffer returns the plans of the policies that know a key. An upgrade must also reach the other policies with
// these plans, where an idle key leaves no trace. A key with a leading tag gets its plans on the customer's page.
func plansOnOffer(key string, buckets []*bucket) map[string]bool {
	plans := map[string]bool{}
	for _, b := range buckets {
		if leadingTag(key) == "" && (b.Seen || b.isNamed(key)) {
			for _, plan := range b.Plans() {
				plans[plan] = true
			}
		}
	}
	return plans
}

// sortCards puts the chosen policy first, followed by those with the latest denials.
func sortCards(buckets []*bucket, chosen string) {
	rank := func(b *bucket) int {
		if b.Name == chosen {
			return 0
		}
		return 1
	}
	slices.SortStableFunc(buckets, func(a, b *bucket) int {
		return cmp.Or(rank(a)-rank(b), b.lastDenial().Compare(a.lastDenial()))
	})
}

// bucketsIn returns the buckets that a key can have in some policies.
func bucketsIn(list api.PolicyList) (buckets []*bucket) {
	for _, p := range list.Policies {
		buckets = append(buckets, newBucket(&p, false))
		if p.Anonymous != nil {
			buckets = append(buckets, newBucket(&p, true))
		}
	}
	return buckets
}

// activePolicies returns the names of the policies in which a key had takes or denials. A bucket that has refilled
// looks like one that was never used.
func activePolicies(key string, top api.Top, denials api.DenialList) map[string]bool {
	active := map[string]bool{}
	for _, k := range top.Keys {
		if k.Key == key {
			active[k.Policy] = true
		}
	}
	for _, d := range denials.Denials {
		active[d.Policy] = true
	}
	return active
}

// policiesToCheck returns the first maxPolicies policies and the chosen one. If that doesn't exist, the page says so
// and shows the others.
func policiesToCheck(req *pageRequest, chosen string) (list api.PolicyList, err error) {
	err = req.listPolicies(fmt.Sprint("limit=", maxPolicies), &list)
	listed := slices.ContainsFunc(list.Policies, func(p api.Policy) bool { return p.Name == chosen })
	if err != nil || list.After == "" || chosen == "" || chosen == policy.AdHocLabel || listed {
		return list, err
	}
	if p, err := req.policy(chosen); err == nil {
		list.Policies = append(list.Policies, p)
	} else if req.Problem == nil {
		req.Problem = api.AsProblem(err)
	}
	return list, nil
}

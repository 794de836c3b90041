package dashboard

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// maxPolicies limits how many policies a page searches for a key. Each costs a peek.
const maxPolicies = 200

// bucket is the state of a key in one policy.
type bucket struct {
	api.Explanation
	Name      string // of the policy
	Anonymous bool
	OwnLimits []api.Limit // the key's limits, without a pool's
	Seen      bool        // something shows that the key was used
	Problem   *api.Problem
	RequestID string // so that submitting a form twice refunds only once

	Wallet        api.CreditList
	CreditProblem *api.Problem
	GrantID       string // so that submitting a form twice adds only once

	Histories      []history
	HistoryProblem *api.Problem
	HistoryGaps    []string // see [api.UsageList.Incomplete]
	HasOverflow    bool     // the histories may lack tokens that were charged to overflow buckets

	policy       *api.Policy
	policyLimits []api.Limit // OwnLimits, before any override
}

func newBucket(p *api.Policy, anonymous bool) *bucket {
	limits := p.Limits
	if anonymous {
		limits = p.Anonymous.Limits
	}
	return &bucket{Name: p.Name, Anonymous: anonymous, OwnLimits: limits, policy: p, policyLimits: limits}
}

// fullName returns the name of the policy, or of its anonymous part.
func (b *bucket) fullName() string {
	if b.Anonymous {
		return api.Anonymous(b.Name)
	}
	return b.Name
}

// explain asks the API for the key's state. An error goes into b.Problem, so the other buckets are still
// shown.
func (b *bucket) explain(req *pageRequest, key string) {
	body := api.ExplainRequest{Policy: b.Name, Key: key, Anonymous: b.Anonymous}
	if err := req.sendJSON(http.MethodPost, "/v1/explain", body, &b.Explanation); err != nil {
		b.Problem = api.AsProblem(err)
	} else if b.Override != nil && b.Override.Action == "" {
		part := b.policy
		if b.Anonymous {
			part = policy.AnonymousPart(part)
		}
		b.OwnLimits = policy.InheritedLimitsOf(part, b.Override)
	}
	b.Limits = slices.DeleteFunc(b.Limits, func(l api.LimitState) bool { // the page says it in words
		return l.Name == api.BlockLimit || l.Name == api.DenyLimit
	})
	b.RequestID = rand.Text()
	if id := req.PostFormValue("request_id"); id != "" && b.Name == req.FormValue("policy") {
		b.RequestID = id // the refund that has just failed may have been applied
	}
}

// OverrideLimits returns the limits that the override form starts from. They leave out what they can inherit, so that they
// follow the policy.
func (b *bucket) OverrideLimits() []api.Limit {
	if b.Override != nil && b.Override.Limits != nil {
		return b.Override.Limits
	}
	limits := slices.Clone(b.OwnLimits)
	for i := range limits {
		limits[i].Keep, limits[i].Headroom = 0, ""
	}
	return limits
}

// OverrideAction returns the action of the key's override, or "".
func (b *bucket) OverrideAction() string {
	if b.Override == nil {
		return ""
	}
	return b.Override.Action
}

// HasShadowLimit reports whether one of the key's limits is on trial.
func (b *bucket) HasShadowLimit() bool {
	return slices.ContainsFunc(b.Limits, func(l api.LimitState) bool { return l.Shadow })
}

// LastDay returns the date to prefill in the override form: the current override's last day, "" if it never
// expires, or a week from today if there is no override.
func (b *bucket) LastDay() string {
	left := 7 * 24 * time.Hour
	if o := b.Override; o != nil && (o.Plan == "" || o.ExpiresInMS > 0) { // a permanent override would replace the plan
		left = wire.SpanOfMillis(b.Override.ExpiresInMS).Duration()
	}
	if left == 0 {
		return ""
	}
	// An override that ends at midnight belongs to the day before.
	return time.Now().UTC().Add(max(0, left-time.Minute)).Format(time.DateOnly)
}

// KeepsUsage reports whether one of the key's limits has keep. An override inherits it.
func (b *bucket) KeepsUsage() bool {
	return slices.ContainsFunc(slices.Concat(b.OwnLimits, b.policyLimits), func(l api.Limit) bool { return l.Keep > 0 })
}

// hasTraces reports whether the store shows that the key was used. A pool or an overflow bucket only shows that some
// key was.
func (b *bucket) hasTraces() bool {
	spent := b.Source != api.SourceOverflow && slices.ContainsFunc(b.Levels(), func(l level) bool {
		return l.Own != nil && (l.Used > 0 || l.Remaining+l.Headroom < l.Limit)
	})
	return spent || b.BlockedForMS > 0 || b.Histories != nil || len(b.Wallet.Grants) > 0
}

// needsCard reports whether the page has more to say about the bucket than that nothing is known.
func (b *bucket) needsCard() bool {
	return b.Seen || b.Problem != nil || b.HistoryProblem != nil || b.CreditProblem != nil ||
		!b.Passes && !b.NeedsTopUp() || b.Source == api.SourceOverflow ||
		b.Override != nil && !b.Anonymous
}

// keyData is what the key page shows.
type keyData struct {
	Key       string
	Buckets   []*bucket // those that need a card, and the one the visitor asked for
	Unseen    []string  // the other policies
	Unchecked int       // how many policies were not searched; see maxPolicies
	Denials   denialTable
	Similar   *search   // set if nothing is known about the key, which may be only a part of one
	Customer  *customer // set if the key may be the tag of others

	IsOnlyATag bool // then links to it would lead support to change the wrong key
}

// Tag returns the key's tag, or "" if it has none.
func (d keyData) Tag() string {
	if tag := api.Tag(d.Key); tag != d.Key {
		return tag
	}
	return ""
}

// keyPage looks a key up in the first maxPolicies policies, and in the one that the visitor has chosen.
func keyPage(req *pageRequest) (any, error) {
	data := keyData{Key: req.FormValue("key")}
	if err := api.CheckKey(data.Key); err != nil {
		return nil, err
	}
	chosen := req.FormValue("policy")
	list, err := policiesToCheck(req, chosen)
	if err != nil {
		return nil, err
	}
	data.Unchecked = list.Total - len(list.Policies)
	var buckets []*bucket
	for _, p := range list.Policies {
		buckets = append(buckets, newBucket(&p, false))
		if p.Anonymous != nil {
			buckets = append(buckets, newBucket(&p, true))
		}
	}

	var calls, listings errgroup.Group
	calls.SetLimit(16)
	listings.SetLimit(4) // each reserves megabytes of the visitor's memory quota
	for _, b := range buckets {
		calls.Go(func() error {
			b.explain(req, data.Key)
			b.loadCredits(req, data.Key)
			return nil
		})
	}
	calls.Go(func() error {
		return req.get("/v1/denials?since=168h&limit=20&key="+url.QueryEscape(data.Key), &data.Denials.DenialList)
	})
	var top api.Top
	calls.Go(func() (err error) {
		top, err = req.busiestKeys("")
		return err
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

	data.Denials.loadUnits(req)
	active := activePolicies(data.Key, top, data.Denials.DenialList)
	if done := req.FormValue("done"); done == "reset" || done == "refund" || done == "unblock" {
		active[chosen] = true // that may have removed the last trace
	}
	known := len(active) > 0
	for _, b := range buckets {
		b.Seen = b.hasTraces() || active[b.fullName()]
		known = known || b.Seen || b.Problem != nil || b.HistoryProblem != nil ||
			b.Override != nil && b.Override.Key == data.Key
		switch {
		case b.needsCard(), b.Name == chosen && !b.Anonymous:
			data.Buckets = append(data.Buckets, b)
		case !b.Anonymous:
			data.Unseen = append(data.Unseen, b.Name)
		}
	}
	if tag := strings.Trim(data.Key, "{} "); chosen == "" && tag != "" && !strings.ContainsAny(tag, "{}") {
		if data.Customer, err = findCustomer(req, tag, list, glanceTime); err != nil {
			return nil, err
		}
	}
	data.IsOnlyATag = !known && data.Customer != nil && data.Customer.Total > 0
	if text := strings.TrimSpace(data.Key); !known && chosen == "" && text != "" {
		data.Similar, err = findKeys(req, text, "", list)
	}
	return data, err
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

package dashboard

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
)

// maxPolicies limits how many policies a page searches for a key. Each costs a peek.
const maxPolicies = 200

// bucket is the state of a key in one policy.
type bucket struct {
	api.Explanation
	Name      string // of the policy
	Anonymous bool
	OwnLimits []api.Limit // the key's limits, without a pool's
	Problem   *api.Problem
	RequestID string // so that submitting a form twice refunds only once

	Histories      []history
	HistoryProblem *api.Problem
	HasOverflow    bool // the histories may lack tokens that were charged to overflow buckets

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

// explain asks the API for the key's state. An error goes into b.Problem, so the other buckets are still
// shown.
func (b *bucket) explain(req *pageRequest, key string) {
	body := api.ExplainRequest{Policy: b.Name, Key: key, Anonymous: b.Anonymous}
	if err := req.sendJSON(http.MethodPost, "/v1/explain", body, &b.Explanation); err != nil {
		b.Problem = api.AsProblem(err)
	} else if b.Override != nil && b.Override.Action == "" {
		b.OwnLimits = b.Override.Limits
	}
	b.Limits = slices.DeleteFunc(b.Limits, func(l api.LimitState) bool { // the page says it in words
		return l.Name == api.BlockLimit || l.Name == api.DenyLimit
	})
	b.RequestID = rand.Text()
	if id := req.PostFormValue("request_id"); id != "" && b.Name == req.FormValue("policy") {
		b.RequestID = id // the refund that has just failed may have been applied
	}
}

// OverrideLimits returns the limits that the override form starts from. A new override has no keep of its own, so
// that it follows the policy's.
func (b *bucket) OverrideLimits() []api.Limit {
	limits := slices.Clone(b.OwnLimits)
	if b.Override == nil || b.Override.Action != "" {
		for i := range limits {
			limits[i].Keep = 0
		}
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
	if b.Override != nil {
		left = time.Duration(b.Override.ExpiresInMS) * time.Millisecond
	}
	if left == 0 {
		return ""
	}
	// An override that ends at midnight belongs to the day before.
	return time.Now().UTC().Add(max(0, left-time.Minute)).Format(time.DateOnly)
}

// isUnused reports whether the bucket is full and has nothing else to show, such as an override.
func (b *bucket) isUnused() bool {
	own := b.Limits[:min(len(b.Limits), len(b.OwnLimits))] // the rest belong to the pool
	spent := slices.ContainsFunc(own, func(l api.LimitState) bool { return l.Remaining < l.Limit })
	overridden := b.Override != nil && !b.Anonymous
	return b.Problem == nil && b.HistoryProblem == nil && b.Passes && !spent && !overridden && b.Histories == nil
}

// keyData is what the key page shows.
type keyData struct {
	Key       string
	Buckets   []*bucket // the buckets that the key has used, and the one the visitor asked for
	Full      []string  // policies in which the key has all its tokens
	Unchecked int       // how many policies were not searched; see maxPolicies
	Denials   api.DenialList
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
			return nil
		})
	}
	calls.Go(func() error {
		return req.get("/v1/denials?since=168h&limit=20&key="+url.QueryEscape(data.Key), &data.Denials)
	})
	err = calls.Wait()
	for _, b := range buckets {
		listings.Go(func() error {
			b.loadHistory(req, data.Key)
			return nil
		})
	}
	err = cmp.Or(err, listings.Wait())

	for _, b := range buckets {
		switch {
		case !b.isUnused(), b.Name == chosen && !b.Anonymous:
			data.Buckets = append(data.Buckets, b)
		case !b.Anonymous:
			data.Full = append(data.Full, b.Name)
		}
	}
	return data, err
}

// policiesToCheck returns the first maxPolicies policies and the chosen one. If that doesn't exist, the page says so
// and shows the others.
func policiesToCheck(req *pageRequest, chosen string) (list api.PolicyList, err error) {
	err = req.get(fmt.Sprint("/v1/policies?limit=", maxPolicies), &list)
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

package dashboard

import (
	"crypto/rand"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rlstore/rlstore/api"
)

// maxPolicies limits how many policies a page searches for a key. Each costs a peek.
const maxPolicies = 200

// bucket is the state of a key in one policy.
type bucket struct {
	api.Explanation
	Name      string // of the policy
	Anonymous bool
	Rules     []api.Limit // the key's limits, without a pool's
	Problem   *api.Problem
	RequestID string // so that submitting a form twice refunds only once
}

func (b *bucket) explain(v *visit, key string) {
	err := v.call(http.MethodPost, "/v1/explain", api.ExplainRequest{Policy: b.Name, Key: key, Anonymous: b.Anonymous}, &b.Explanation)
	if err != nil {
		b.Problem = api.AsProblem(err)
	} else if b.Override != nil {
		b.Rules = b.Override.Limits
	}
	b.RequestID = rand.Text()
}

// LastDay returns the expiry date that the form for an override starts with, or "" for none.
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

// isNew reports whether the key has left no trace in the bucket.
func (b *bucket) isNew() bool {
	own := b.Limits[:min(len(b.Limits), len(b.Rules))]
	return b.Problem == nil && b.Passes && (b.Override == nil || b.Anonymous) &&
		!slices.ContainsFunc(own, func(l api.LimitState) bool { return l.Remaining < l.Limit })
}

func keyPage(v *visit) (any, error) {
	p := struct {
		Key             string
		Buckets         []*bucket
		Full, Unchecked []string // policies
		Denials         api.DenialList
	}{Key: v.FormValue("key")}
	var list api.PolicyList
	if err := api.CheckKey(p.Key); err != nil {
		return nil, err
	}
	if err := v.get("/v1/policies", &list); err != nil {
		return nil, err
	}
	chosen := v.FormValue("policy")
	var all []*bucket
	for i, doc := range list.Policies {
		if i >= maxPolicies && doc.Name != chosen {
			p.Unchecked = append(p.Unchecked, doc.Name)
			continue
		}
		all = append(all, &bucket{Name: doc.Name, Rules: doc.Limits})
		if doc.Anonymous != nil {
			all = append(all, &bucket{Name: doc.Name, Anonymous: true, Rules: doc.Anonymous.Limits})
		}
	}
	var calls errgroup.Group
	calls.SetLimit(16)
	for _, b := range all {
		calls.Go(func() error { b.explain(v, p.Key); return nil })
	}
	calls.Go(func() error { return v.get("/v1/denials?since=168h&limit=20&key="+url.QueryEscape(p.Key), &p.Denials) })
	err := calls.Wait()
	for _, b := range all {
		switch {
		case !b.isNew() || b.Name == chosen && !b.Anonymous:
			p.Buckets = append(p.Buckets, b)
		case !b.Anonymous:
			p.Full = append(p.Full, b.Name)
		}
	}
	return p, err
}

// changeKey handles a form submitted from a key's page.
func changeKey(v *visit) (any, error) {
	name, k, anonymous := v.FormValue("policy"), v.FormValue("key"), v.FormValue("anonymous") == "true"
	var err error
	action := v.FormValue("action")
	switch action {
	case "reset":
		_, err = v.send(http.MethodPost, "/v1/reset", api.KeyRequest{Policy: name, Key: k, Anonymous: anonymous})
	case "refund":
		refund := api.RefundRequest{Policy: name, Key: k, Anonymous: anonymous, Cost: new(v.number("cost")), RequestID: v.FormValue("request_id")}
		_, err = v.send(http.MethodPost, "/v1/refund", refund)
	case "override":
		err = saveOverride(v, name, k)
	default:
		err = api.NewProblem(api.InvalidRequest, "the form has no action; reload the page")
	}
	if err != nil {
		v.Problem = api.AsProblem(err)
		return keyPage(v)
	}
	return redirect("/ui/key?" + url.Values{"key": {k}, "policy": {name}, "done": {action}}.Encode()), nil
}

// number returns a field of the form, or 0.
func (v *visit) number(field string) int64 {
	n, _ := strconv.ParseInt(v.FormValue(field), 10, 64)
	return n
}

// saveOverride gives a key the limits shown in its form, with the numbers the visitor entered.
func saveOverride(v *visit, policy, key string) error {
	if strings.Contains(policy, "?") {
		return api.NewProblem(api.UnknownPolicy, "there is no policy %.140q", policy)
	}
	if _, pattern := api.CutPattern(key); pattern {
		return api.NewProblem(api.InvalidRequest, "an override for a key that ends in * would apply to other keys, too; use 'rlstore policy override set'")
	}
	o := api.Override{Key: key, Reason: v.FormValue("reason")}
	if expires := v.FormValue("expires"); expires != "" {
		day, err := time.Parse(time.DateOnly, expires)
		o.TTL = api.Duration(time.Until(day.AddDate(0, 0, 1)).Round(time.Second))
		if err != nil || o.TTL <= 0 {
			return api.NewProblem(api.InvalidRequest, "the last day of the override must be today or later")
		}
	}
	if err := json.Unmarshal([]byte(v.FormValue("limits")), &o.Limits); err != nil {
		return api.NewProblem(api.InvalidRequest, "the form has no limits; reload the page")
	}
	for i := range o.Limits {
		l := &o.Limits[i]
		l.Rate, l.Burst, l.Max = v.number("rate."+l.Name), v.number("burst."+l.Name), v.number("max."+l.Name)
	}
	_, err := v.send(http.MethodPut, "/v1/policies/"+policy+"/overrides", o)
	return err
}

package dashboard

import (
	"crypto/rand"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
)

func hasCredits(l api.Limit) bool { return l.Credits }

// SellsCredits reports whether the key can get credits.
func (b *bucket) SellsCredits() bool {
	return slices.ContainsFunc(slices.Concat(b.OwnLimits, b.part.Limits), hasCredits)
}

// CreditUnit returns the unit of the limit with credits.
func (b *bucket) CreditUnit() string {
	limits := slices.Concat(b.OwnLimits, b.part.Limits)
	return limits[max(0, slices.IndexFunc(limits, hasCredits))].Unit
}

// NeedsTopUp reports whether the binding limit has no allowance, so that waiting doesn't help.
func (b *bucket) NeedsTopUp() bool {
	return slices.ContainsFunc(b.OwnLimits, func(l api.Limit) bool { return l.Name == b.Binding && l.Credits && l.Rate == 0 })
}

// loadCredits reads the key's grants. An error goes into b.CreditProblem.
func (b *bucket) loadCredits(req *pageRequest, key string) {
	if b.Problem != nil || !b.SellsCredits() {
		return
	}
	if err := req.get("/v1/credits?"+url.Values{"policy": {b.Name}, "key": {key}}.Encode(), &b.Wallet); err != nil {
		b.CreditProblem = api.AsProblem(err)
	}
	b.GrantID = "support-" + strings.ToLower(rand.Text()[:10])
	if req.PostFormValue("action") == "credit" && b.Name == req.FormValue("policy") {
		b.GrantID = req.PostFormValue("id") // the form that has just failed may have been applied
	}
}

// Plans returns the plans that the key can have.
func (b *bucket) Plans() []string {
	if b.Anonymous {
		return nil
	}
	return policy.PlanNames(b.policy)
}

// Renews reports whether the policy has a billing period, at whose end an override can expire.
func (b *bucket) Renews() bool { return policy.IsBilled(b.policy.Limits...) }

// IsMonthly reports whether a plan can have a billing day.
func (b *bucket) IsMonthly() bool {
	return slices.ContainsFunc(b.part.Limits, func(l api.Limit) bool { return l.Per == api.Month })
}

// addCredits adds the grant in a form. It returns what the page should report.
func addCredits(req *pageRequest, policy, key string) (done string, err error) {
	grant := api.CreditRequest{
		Policy: policy, Key: key, ID: req.pasted("id"), Amount: req.formInt("amount"), Reason: req.FormValue("reason"),
	}
	var wallet api.CreditList
	if err := req.get("/v1/credits?"+url.Values{"policy": {policy}, "key": {key}}.Encode(), &wallet); err != nil {
		return "", err
	}
	for _, g := range wallet.Grants {
		if trimPasted(g.ID) == grant.ID { // the payment may have been added with its spaces
			grant.ID = g.ID
			break
		}
	}
	if expires := req.FormValue("expires"); expires != "" {
		day, err := time.Parse(time.DateOnly, expires)
		if err != nil {
			return "", fieldError(api.InvalidRequest, "expires", "the end date must be a date such as 2027-12-31")
		}
		grant.ExpiresAt = new(day.AddDate(0, 0, 1))
	}
	var res api.CreditResponse
	if err = req.sendJSON(http.MethodPost, "/v1/credits", grant, &res); res.Duplicate {
		return "duplicate", err
	}
	return "credit", err
}

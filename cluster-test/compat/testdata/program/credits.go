package main

import (
	"crypto/rand"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
)

func init() { commands["credits"] = credits }

// credits uses plans, credits, receipts, several budgets and headroom. Each run has its own keys.
func credits(c *client.Client) {
	must(c.PutPolicyYAML(ctx, "paid", []byte(`
limits: [{name: year, algorithm: fixed_window, rate: 10, per: 8736h, keep: 1, credits: true}]
plans: {pro: [{name: year, rate: 100}]}`)))
	must(c.PutPolicyYAML(ctx, "org", []byte("limits: [{rate: 1, per: 8760h, burst: 100, headroom: 20%}]")))
	key := rand.Text()

	check(c.SetPlan(ctx, "paid", key, "pro", 0))
	grant := api.CreditRequest{Policy: "paid", Key: key, ID: "payment", Amount: 50}
	must(c.AddCredits(ctx, grant))
	want("a repeated grant is a duplicate", must(c.AddCredits(ctx, grant)).Duplicate, true)
	balance := func() int64 { return must(c.Credits(ctx, "paid", key)).Balance }
	d := must(c.Take(ctx, "paid", key, 130))
	want("the credits after a take beyond the plan", balance(), 20)
	check(c.Refund(ctx, d))
	want("the credits after its refund", balance(), 50)

	org := client.Also("org", key)
	must(c.Take(ctx, "paid", key, 70, org))
	want("a take of the headroom is allowed", must(c.Take(ctx, "paid", key, 20, org)).Allowed, false)
	want("with priority, it is allowed", must(c.Take(ctx, "paid", key, 20, org, client.Priority())).Allowed, true)
	want("the voided credits", must(c.VoidCredits(ctx, "paid", key, grant.ID)).Voided, 50)
	want("the tokens that are left of the plan", remaining(c, "paid", key), 10)
}

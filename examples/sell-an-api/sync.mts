// Copies an organization's subscription from the billing service to rlstore. Call it for every billing event, whatever
// the event says, and nightly. Repeating it changes nothing, so support's boosts, trials and bans stay.
export async function sync(client, billing, org) {
  await client.withPermit("billing-sync", org, { maxWaitMs: 30_000 }, async () => {
    const s = await billing.subscription(org); // inside the permit, so that an older state is never written last
    if (!s) return;
    if (s.status === "past_due" || s.status === "unpaid") {
      return client.setOverride("org", { key: `{${org}}*`, action: "deny" }); // the next plan lifts this
    }
    let plan = s.plan;
    let options = { startsOn: s.billingDay };
    if (s.status !== "active" && s.status !== "trialing") {
      plan = "free";
      options = {};
    } else if (s.nextPlan && s.periodEnd > Date.now()) {
      options = { ...options, until: s.periodEnd, then: s.nextPlan };
    } else if (s.nextPlan) {
      plan = s.nextPlan;
    }
    await client.setTagPlan("org", org, plan, options);
  });
}

package randomlog

// themes are groups of features whose rules depend on each other. Chance alone would rarely use all of them often.
var themes = []struct {
	name         string
	often, never []*feature
}{
	{name: "anything"},
	{name: "anything"},
	{
		name:  "debts",
		often: []*feature{credits, grants, voids, overdraws, reservations, refunds, keep, warnings},
	},
	{
		name:  "credits",
		often: []*feature{credits, grants, budgets, atomicBatches, waits, refunds, headroom, priority, overrides, plans},
	},
	{
		name: "plans",
		often: []*feature{
			fixedWindows, keep, credits, grants, overage, overrides, plans, layers, months, billingDays, reservations, refunds,
		},
	},
	{
		name:  "turns",
		often: []*feature{waits, pauses, unblocks, refunds, overdraws, slidingWindows, requestIDs, retries, edits},
	},
	{
		name:  "budgets",
		often: []*feature{budgets, reservations, permits, concurrency, refunds, peeks, overdraws, waits, requestIDs, retries},
	},
	{
		name:  "denials",
		often: []*feature{budgets, atomicBatches, blocks, actions, overrides, shadowLimits, shadowPolicies, warnings, keep},
	},
	{
		name:  "atomic batches",
		often: []*feature{atomicBatches, pools, waits, budgets, maxKeys, requestIDs, retries, edits, fixedWindows, keep},
	},
	{
		name:  "overflow",
		often: []*feature{littleMemory, maxKeys, fixedWindows, keep, leases, refunds, budgets, forks, backups, restores},
	},
	{
		name:  "usage from memory",
		often: []*feature{fixedWindows, keep, leases, syncs, refunds, resets, imports, gaps, backups, restores},
	},
	{
		name:  "edits",
		often: []*feature{edits, overrides, olderSets, listings, stalePeeks, reservations, waits, fixedWindows, keep},
	},
	{
		name:  "headroom",
		often: []*feature{headroom, priority, waits, costs, budgets, atomicBatches, reservations, pools, shadowLimits},
	},
	{
		name:  "the short cut",
		often: []*feature{simplePolicies, budgets, brokenBudgets, edits, overrides, leases, longBatches},
		never: []*feature{
			severalLimits, fixedWindows, slidingWindows, concurrency, credits, pools,
			costs, requestIDs, priority, waits, overdraws, rejects, repeats, atomicBatches,
		},
	},
}

// chooseFeatures returns the name of the log's theme.
func (g *generator) chooseFeatures() string {
	g.percent = map[*feature]int{}
	for _, f := range features {
		g.percent[f] = min(f.percent*pick(g, 0, 0, 1, 1, 1, 1, 3), 85)
	}
	theme := pick(g, themes...)
	for _, f := range theme.often {
		g.percent[f] = min(f.percent*pick(g, 2, 3, 5), 85)
	}
	for _, f := range theme.never {
		g.percent[f] = 0
	}
	g.percent[extensions] = extensions.percent
	return theme.name
}

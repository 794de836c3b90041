package main

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
)

// plan is what happens in a run. It depends only on the seed and the length.
type plan struct {
	Seed     uint64        `json:"seed"`
	Length   time.Duration `json:"length_ns"` // of the faults
	Nodes    int           `json:"nodes"`     // at the start: 3 or 5
	Shards   int           `json:"shards"`
	Keys     int           `json:"keys"`     // that callers share
	Policies []api.Policy  `json:"policies"` // the last Edited of them change during the run
	Edited   int           `json:"edited"`
	// OffLog lists the policies whose takes can be decided from memory or by a failure rule.
	OffLog []api.Policy `json:"elsewhere"`
	// Holds lists the policies for reservations and permits.
	Holds []api.Policy `json:"holds"`
	Steps []step       `json:"steps"`
}

// step is one fault of a plan. Draw is the seed of its details, such as the node.
type step struct {
	At    time.Duration `json:"at_ns"` // since the first
	Kind  string        `json:"kind"`
	Lasts time.Duration `json:"lasts_ns"`
	Draw  uint64        `json:"draw"`
}

const (
	// The time between two faults.
	minGap = 900 * time.Millisecond
	maxGap = 4 * time.Second
	// calm is the time without new faults at the end.
	calm = 3 * time.Second
)

// newPlan returns a random plan. No kind of fault is repeated before all others have happened.
func newPlan(seed uint64, length time.Duration) plan {
	rng := rand.New(rand.NewPCG(seed, 0))
	p := plan{Seed: seed, Length: length, Nodes: 3, Shards: 2 + rng.IntN(3), Keys: 3 + rng.IntN(4)}
	if rng.IntN(4) == 0 {
		p.Nodes = 5
	}
	p.Policies, p.Edited, p.OffLog, p.Holds = drawPolicies(rng), 2, drawOffLog(rng), drawHolds(rng)

	var able []fault // faults that are short enough for the run
	for _, f := range kinds {
		if f.shortest <= length/3 {
			able = append(able, f)
		}
	}
	gap := min(max((length-calm)/time.Duration(len(able)), minGap), maxGap)
	var deck []fault
	for at := time.Duration(0); at < length-calm; at += gap {
		if len(deck) == 0 {
			deck = slices.Clone(able)
			rng.Shuffle(len(deck), func(i, j int) { deck[i], deck[j] = deck[j], deck[i] })
		}
		f := deck[0]
		deck = deck[1:]
		longest := max(f.shortest, min(f.longest, length/6))
		p.Steps = append(p.Steps, step{
			At:   at + time.Duration(rng.Int64N(int64(gap))),
			Kind: f.kind, Lasts: f.shortest + time.Duration(rng.Int64N(int64(longest-f.shortest)+1)),
			Draw: rng.Uint64(),
		})
	}
	return p
}

// drawPolicies returns policies with all kinds of limits except permits.
func drawPolicies(rng *rand.Rand) []api.Policy {
	return []api.Policy{
		{Name: "tight", Limits: []api.Limit{limit("only", 1+rng.Int64N(9), 100*time.Millisecond, 8)}},
		{Name: "wide", Limits: []api.Limit{limit("only", 50+rng.Int64N(200), time.Second, 20+rng.Int64N(50))}},
		{Name: "budget", Limits: []api.Limit{limit("only", 1, 1000*time.Hour, 2000+rng.Int64N(3000))}},
		{Name: "two", Limits: []api.Limit{
			limit("burst", 10+rng.Int64N(20), time.Second, 20+rng.Int64N(20)),
			limit("minute", 100+rng.Int64N(500), time.Minute, 100+rng.Int64N(200)),
		}},
		{Name: "fixed", TimeZone: "Europe/Berlin", Limits: []api.Limit{
			{Name: "only", Algorithm: "fixed_window", Rate: 8 + rng.Int64N(50), Per: api.Duration(3 * time.Second)},
		}},
		{Name: "sliding", Limits: []api.Limit{
			{Name: "only", Algorithm: "sliding_window", Rate: 8 + rng.Int64N(50), Per: api.Duration(2 * time.Second)},
		}},
		{Name: "shadow", Enforcement: "shadow", Limits: []api.Limit{limit("only", 5, time.Second, 8)}},
		{Name: "edited", Limits: []api.Limit{limit("only", 20, time.Second, 20+rng.Int64N(20))}},
		{Name: "ns/edited", Limits: []api.Limit{
			limit("a", 7, 100*time.Millisecond, 30), limit("b", 300, time.Minute, 200),
		}},
	}
}

const softBudget = "soft-budget" // does not refill during a run

// drawOffLog returns policies with the modes leased and soft, and with failure rules.
func drawOffLog(rng *rand.Rand) []api.Policy {
	ttl := api.Duration(500+rng.Int64N(4000)) * api.Duration(time.Millisecond)
	sync := api.Duration(50+rng.Int64N(450)) * api.Duration(time.Millisecond)
	one := func(l api.Limit) []api.Limit { return []api.Limit{l} }
	return []api.Policy{
		{Name: "leased", Mode: "leased", LeaseTTL: ttl, Limits: one(limit("only", 5+rng.Int64N(20), time.Second, 10+rng.Int64N(40)))},
		{Name: "leased-budget", Mode: "leased", LeaseTTL: ttl, Limits: one(limit("only", 1, 1000*time.Hour, 100+rng.Int64N(400)))},
		{Name: "leased-window", Mode: "leased", LeaseTTL: ttl, OnUnavailable: "local", Limits: []api.Limit{
			{Name: "only", Algorithm: "fixed_window", Rate: 20 + rng.Int64N(60), Per: api.Duration(2 * time.Second)},
			limit("burst", 15, time.Second, 30),
		}},
		{Name: "soft", Mode: "soft", SyncInterval: sync, Limits: one(limit("only", 5+rng.Int64N(20), time.Second, 10+rng.Int64N(20)))},
		{Name: softBudget, Mode: "soft", SyncInterval: sync, Limits: one(limit("only", 1, 1000*time.Hour, 10+rng.Int64N(30)))},
		{Name: "open", OnUnavailable: "open", Limits: one(limit("only", 20, time.Second, 20))},
		{Name: "local", OnUnavailable: "local", OnUnavailableFor: api.Duration(1000+rng.Int64N(10_000)) * api.Duration(time.Millisecond),
			Limits: one(limit("only", 10, time.Second, 10+rng.Int64N(20)))},
	}
}

// drawHolds returns a policy for reservations and one for permits.
func drawHolds(rng *rand.Rand) []api.Policy {
	return []api.Policy{
		{Name: "estimates", Limits: []api.Limit{limit("only", 20+rng.Int64N(100), time.Second, 50+rng.Int64N(150))}},
		{Name: "slots", Limits: []api.Limit{
			{Name: "only", Algorithm: "concurrency", Max: 1 + rng.Int64N(4)}, limit("rate", 20, time.Second, 30),
		}},
	}
}

func limit(name string, rate int64, per time.Duration, burst int64) api.Limit {
	return api.Limit{Name: name, Rate: rate, Per: api.Duration(per), Burst: burst}
}

func (p plan) String() string {
	return fmt.Sprintf("seed %d, %v, %d nodes, %d shards, %d faults", p.Seed, p.Length, p.Nodes, p.Shards, len(p.Steps))
}

func readPlan(file string) (p plan, err error) {
	b, err := os.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(b, &p)
	}
	return p, err
}

// upTo returns a random duration below d.
func upTo(rng *rand.Rand, d time.Duration) time.Duration { return time.Duration(rng.Int64N(int64(d))) }

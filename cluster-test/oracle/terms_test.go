package oracle

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// step is the cluster time between two entries. No ttl is a multiple of it, so two writes never have the same end, in
// which case the second could either be ignored or get a revision.
const step = 999 * time.Millisecond

// A simulation writes only a few dozen overrides, so this test covers their rarer combinations.
func TestTheCatalogHasTheOraclesTermsAfterRandomEdits(t *testing.T) {
	seed := testutil.Seed(t)
	for round := range testutil.SoakRounds(60, 1000) {
		rng := rand.New(rand.NewPCG(seed, round))
		machine, model := catalogfsm.New(), NewCatalog()
		format := pick[uint8](rng, termsFormat, repeatsFormat, fullMonthsFormat)
		commands := []catalogfsm.Command{
			{Init: &catalogfsm.Init{
				ClusterID: "c", SlotMap: api.EvenSlotMap(1), Format: format, Secret: make([]byte, 16),
			}},
			drawPolicyEdit(rng, "plans"), drawPolicyEdit(rng, "parts"),
		}
		for range 150 {
			commands = append(commands, drawCommand(rng))
		}
		var log strings.Builder
		for i, command := range commands {
			entry, err := catalogfsm.Encode(uint64(i+1)*uint64(step), command)
			testutil.Must(t, err)
			fmt.Fprintf(&log, "%d: %s\n", i+1, entry[header.Size:])
			_, err = machine.Apply(uint64(i+1), entry)
			testutil.Must(t, err)
			testutil.Must(t, model.Apply(entry))
			if diff := diffCatalogs(machine.View(), model); diff != "" {
				t.Fatalf("seed %d, round %d: %s, after:\n%s", seed, round, diff, &log)
			}
		}
	}
}

func diffCatalogs(view *catalogfsm.View, model *Catalog) string {
	if view.Revision != model.revision {
		return fmt.Sprintf("the revision is %d, want %d", view.Revision, model.revision)
	}
	for _, name := range []string{"plans", "parts", api.Anonymous("parts")} {
		set, exists := view.LimitSet(name)
		if !exists {
			continue
		}
		for _, key := range []string{"{a}ann", "{a}bob", "other"} {
			got, want := newSet(&set.ForKey(key).LimitSet, termsFormat), model.Set(name, key, set.Revision)
			if want == nil || !got.Same(want) {
				return fmt.Sprintf("%s has %v with the action %d, want %v", key, got, got.Action, want)
			}
		}
	}
	return ""
}

func pick[T any](rng *rand.Rand, choices ...T) T { return choices[rng.IntN(len(choices))] }

// drawNumber has few values, so that numbers are often equal.
func drawNumber(rng *rand.Rand) int64 { return 10 * (1 + rng.Int64N(5)) }

func drawWholeLimit(rng *rand.Rand, name string) api.Limit {
	second := api.Duration(time.Second)
	return pick(rng,
		api.Limit{Name: name, Algorithm: "token_bucket", Rate: drawNumber(rng), Per: second, Burst: drawNumber(rng)},
		api.Limit{Name: name, Algorithm: "sliding_window", Rate: drawNumber(rng), Per: pick(rng, second, 2*second)},
		api.Limit{Name: name, Algorithm: "fixed_window", Rate: drawNumber(rng), Per: api.Month, StartsOn: rng.Int64N(3)},
		api.Limit{Name: name, Algorithm: "concurrency", Max: drawNumber(rng)})
}

// drawPolicyEdit writes the policy with plans, or the one with an anonymous part.
func drawPolicyEdit(rng *rand.Rand, name string) catalogfsm.Command {
	p := policy.New(name)
	if name == "parts" {
		p.Limits = []api.Limit{drawWholeLimit(rng, "a"), drawWholeLimit(rng, "b")}[:1+rng.IntN(2)]
		p.Anonymous = &api.AnonymousPolicy{Limits: []api.Limit{drawWholeLimit(rng, pick(rng, "a", "c"))}}
		return catalogfsm.Command{PutPolicy: &catalogfsm.PutPolicy{Policy: p}}
	}
	p.Limits = []api.Limit{
		{Name: "quota", Algorithm: "fixed_window", Rate: 20, Per: api.Month, Keep: 1, Credits: true},
		{Name: "burst", Algorithm: "token_bucket", Rate: 20, Per: api.Duration(time.Second), Burst: drawNumber(rng)},
	}
	p.Limits[0].Overage = rng.IntN(2) == 0
	p.Plans = map[string][]api.Limit{
		"free": {},
		"team": {{Name: "quota", Rate: drawNumber(rng)}},
		"pro":  {{Name: "quota", Rate: drawNumber(rng), Overage: true}, {Name: "burst", Rate: drawNumber(rng)}},
	}
	return catalogfsm.Command{PutPolicy: &catalogfsm.PutPolicy{Policy: p}}
}

func drawCommand(rng *rand.Rand) catalogfsm.Command {
	name, key := pick(rng, "plans", "plans", "parts"), pick(rng, "{a}ann", "{a}ann", "{a}*", "{a}*", "*")
	o := api.Override{Key: key, TTL: api.Duration(pick(rng, 0, 0, 5*time.Second, 30*time.Second))}
	switch n := rng.IntN(20); {
	case n < 1:
		return drawPolicyEdit(rng, name)
	case n < 4:
		return catalogfsm.Command{Expire: &catalogfsm.Expire{}}
	case n < 6:
		kind := pick(rng, "", "", api.KindPlan, api.KindTrial, api.KindContract, api.KindBoost)
		return catalogfsm.Command{DeleteOverride: &catalogfsm.DeleteOverride{Policy: name, Key: key, Kind: kind}}
	case n < 8:
		action := pick(rng, api.ActionAllow, api.ActionDeny, api.ActionBan, api.ActionBan)
		return catalogfsm.Command{DeleteOverride: &catalogfsm.DeleteOverride{Policy: name, Key: key, Action: action}}
	case n < 10:
		o.Action = pick(rng, api.ActionAllow, api.ActionAllow, api.ActionDeny, api.ActionDeny, api.ActionBan)
	case name == "parts":
		limit := pick(rng, "a", "a", "b", "c")
		o.Limits = []api.Limit{pick(rng, drawWholeLimit(rng, limit), api.Limit{Name: limit, Rate: drawNumber(rng)})}
	case n < 15:
		o.Plan = pick(rng, "free", "team", "team", "pro", "pro")
		if o.TTL != 0 && rng.IntN(2) == 0 {
			o.Then = &api.Override{Plan: pick(rng, "free", "team", "pro")}
		}
	default:
		quota := pick(rng,
			api.Limit{Rate: drawNumber(rng)}, api.Limit{Rate: drawNumber(rng), Overage: true},
			api.Limit{Stated: "rate"}, api.Limit{Stated: "overage"})
		burst := pick(rng, api.Limit{Rate: drawNumber(rng)}, api.Limit{Burst: drawNumber(rng)})
		quota.Name, burst.Name = "quota", "burst"
		o.Limits = pick(rng, []api.Limit{quota}, []api.Limit{burst}, []api.Limit{quota, burst})
	}
	return catalogfsm.Command{PutOverride: &catalogfsm.PutOverride{Policy: name, Override: o}}
}

package overrides_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/overrides"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

const shop = `
limits:
  - {name: second, rate: 10, per: 1s}
  - {name: month, algorithm: fixed_window, rate: 100, per: month, keep: 2, starts_on: %d}
plans: {free: [], pro: [{name: month, rate: 500, overage: true}]}
anonymous: {limits: [{name: second, rate: 1, per: 1s}, {name: day, rate: 50, per: 24h}]}`

var (
	keys    = []string{"a:1", "b", "10.1.2.3", "{t}k"}
	targets = []string{
		"key: a:1", "key: a:1", "key: 'a:*'", "key: 'a*'", "key: 10.1.2.3", "network: 10.0.0.0/8",
		"key: '{t}k'", "key: '{t}k*'", "key: '{t}*'",
	}
	ends  = []string{"", ", ttl: 1h", ", ttl: 3h", ", ttl: 9h"}
	terms = []string{
		"action: allow", "action: deny", "action: ban",
		"plan: free", "plan: pro", "plan: pro, starts_on: 17", "plan: pro, then: {plan: free}",
		"limits: [{name: second, rate: 7, per: 1s}]", "limits: [{name: extra, rate: 7, per: 1m}]",
		"limits: [{name: second, rate: 7, per: 1s}, {name: month, algorithm: fixed_window, rate: 9, per: month}]",
		"limits: [{name: second, rate: 7, per: 1s}, {algorithm: fixed_window, name: month, rate: 9, per: month, starts_on: 3}]",
	}
)

// catalog is a real state machine with the policy shop.
type catalog struct {
	*testing.T
	rand       *rand.Rand
	machine    *catalogfsm.Machine
	index, now uint64
	steps      []string
}

func (c *catalog) pick(list []string) string { return list[c.rand.IntN(len(list))] }

func (c *catalog) policy() *catalogfsm.Policy { return c.machine.View().Policy("shop") }

func (c *catalog) apply(cmd catalogfsm.Command) *catalogfsm.Result {
	entry, err := catalogfsm.Encode(c.now, cmd)
	testutil.Must(c, err)
	c.index++
	res, err := c.machine.Apply(c.index, entry)
	if err != nil || res.Err != nil {
		c.Fatal(c.steps, err, res)
	}
	return res
}

func (c *catalog) put(o api.Override) *api.Override {
	return c.apply(catalogfsm.Command{PutOverride: &catalogfsm.PutOverride{Policy: "shop", Override: o}}).Override
}

func (c *catalog) explain(key string) *api.Explanation {
	var x api.Explanation
	c.policy().Explain(key, c.now, &x)
	return &x
}

// limits returns what a shard gets for a key in a part of the policy.
func (c *catalog) limits(part, key string) []wire.Limit {
	set, _ := c.machine.View().LimitSet(part)
	return slices.Clone(set.ForKey(key).Limits)
}

func (c *catalog) agree(what string, got, want any) {
	c.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		c.Fatalf("%s: got %v, but the catalog has %v\nafter %q", what, got, want, c.steps)
	}
}

func (c *catalog) checkWrite() {
	doc := fmt.Sprintf("{%s, %s%s}", c.pick(targets), c.pick(terms), c.pick(ends))
	o, errs := policydoc.WriteParser{}.Parse([]byte(doc))
	if errs != nil { // then needs an end
		return
	}
	c.steps = append(c.steps, doc)
	revision := c.policy().Doc.Revision
	stored := c.put(o)
	if overrides.IsBan(&o) {
		keptLonger := o.TTL != 0 && stored.Revision <= revision
		c.agree("a longer ban stays", overrides.KeptLongerBan(&o, stored), keptLonger)
	}
}

func (c *catalog) checkKey(key string) {
	x, p := c.explain(key), &c.policy().Doc
	for _, part := range []*api.Policy{p, policy.AnonymousPart(p)} {
		var got, want []string
		for _, l := range overrides.Shape(p, part, overrides.Stacks(x)) {
			got = append(got, fmt.Sprint(l.Name, l.Overage))
		}
		for _, l := range c.limits(part.Name, key) {
			want = append(want, fmt.Sprint(l.Name, l.Overage))
		}
		c.agree("the limits of "+key+" in "+part.Name, got, want)
	}
	if set, _ := c.machine.View().LimitSet(p.Name); x.Ban == nil {
		decider := cmp.Or(overrides.Decider(overrides.Stacks(x)), &api.Override{})
		c.agree(key+" is denied", decider.Action == api.ActionDeny, set.ForKey(key).Action == wire.Deny)
	}
	list := c.policy().OverrideList("", 100, c.now)
	for _, o := range list.Overrides {
		isExplained := slices.ContainsFunc(overrides.Stacks(x), func(stack *api.Override) bool { return stack.ID() == o.ID() })
		c.agree(fmt.Sprint(o.ID(), " matches ", key), overrides.Matches(o, key), isExplained)
	}
	ban, none := overrides.NewIndex(list.Bans, api.ActionBan).Covering(&api.Override{Key: key}), &api.Override{}
	c.agree("the ban of "+key, cmp.Or(ban, none).ID(), cmp.Or(x.Ban, none).ID())
}

func TestPredictionsAgreeWithTheCatalog(t *testing.T) {
	random := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	for range 300 {
		c := &catalog{T: t, rand: random, machine: catalogfsm.New(), now: 1}
		p, errs := policydoc.Parse(fmt.Appendf(nil, shop, 1+4*random.IntN(2)), "shop")
		testutil.Equal(t, "errors in the policy", len(errs), 0)
		c.apply(catalogfsm.Command{Init: &catalogfsm.Init{
			ClusterID: "c", SlotMap: api.EvenSlotMap(1), Format: header.Newest, Secret: make([]byte, 16),
		}})
		c.apply(catalogfsm.Command{PutPolicy: &catalogfsm.PutPolicy{Policy: p}})
		for range 20 {
			switch random.IntN(6) {
			case 0:
				c.now, c.steps = c.now+uint64(2*time.Hour), append(c.steps, "two hours")
				c.apply(catalogfsm.Command{Expire: &catalogfsm.Expire{}})
			default:
				c.checkWrite()
			}
			for _, key := range keys {
				c.checkKey(key)
			}
		}
	}
}

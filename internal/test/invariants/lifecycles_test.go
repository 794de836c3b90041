package invariants

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// A random history runs in two policies. After each step, the limits and the access of every key must be the model's.
// Two laws need no model, because the policies must also agree with each other:
//
//   - Only "visited" gets bans, denies, trials and boosts that come and go. Counts and bills must not show them.
//   - When a policy edit and an override come together, "visited" gets them in the other order.
func TestCustomerLifecyclesFollowTheModel(t *testing.T) {
	first := testutil.Seed(t)
	for seed := first; seed < first+10**seeds; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			h := newLifecycle(t, seed)
			for range 50 {
				h.step()
				h.checkLimits()
			}
			h.checkCounts(h.targets...)
		})
	}
}

var lifecyclePolicies = []string{"steady", "visited"}

type lifecycle struct {
	*store
	*rand.Rand
	model   *termsModel
	targets []string // a few that overlap, so that their layers meet
	hour    int
	log     []string

	editsWithWrite bool // the next write comes with a policy edit
}

func newLifecycle(t *testing.T, seed uint64) *lifecycle {
	h := &lifecycle{store: newStore(t, header.Newest), Rand: rand.New(rand.NewPCG(seed, 0)), model: newTermsModel()}
	h.advance(2 * day) // on a billing day, a plan with until and then would give way to its successor immediately
	h.targets = widerTargets[choose(h, "ab", "{t}k", "10.1.1.1")][:1+h.IntN(4)]
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("with TEST_SEED=%d:\n%s", seed, strings.Join(h.log, "\n"))
		}
	})
	for _, name := range lifecyclePolicies {
		h.putPolicy(name)
	}
	return h
}

func choose[T any](h *lifecycle, choices ...T) T { return choices[h.IntN(len(choices))] }

func (h *lifecycle) note(what ...any) {
	h.log = append(h.log, strings.TrimSpace(fmt.Sprintln(what...)))
}

func isNetwork(target string) bool { return strings.Contains(target, "/") }

// fieldOf returns the name of the field or the parameter for a target.
func fieldOf(target string) string {
	if isNetwork(target) {
		return "network"
	}
	return "key"
}

func (h *lifecycle) putPolicy(name string) {
	m := h.model
	doc := limits(
		object{"name": "second", "rate": m.own["second"].rate, "per": "1s"},
		bill(m.own["quota"].rate, "name", "quota", "per", "month"),
	)
	if daily, ok := m.own["daily"]; ok {
		added := object{"name": "daily", "algorithm": "fixed_window", "rate": daily.rate, "per": "24h"}
		doc["limits"] = append(doc["limits"].([]object), added)
	}
	plans := object{}
	for plan, own := range modelPlans {
		list := []object{}
		for _, limit := range slices.Sorted(maps.Keys(own)) {
			l := object{"name": limit, "rate": own[limit].rate}
			if own[limit].burst > own[limit].rate {
				l["burst"] = own[limit].burst
			}
			if own[limit].overage {
				l["overage"] = true
			}
			list = append(list, l)
		}
		plans[plan] = list
	}
	anonymous := limits(object{"name": "second", "rate": m.anonymous["second"].rate, "per": "1s"})
	h.account(name, "").putPolicy(doc, "plans", plans, "anonymous", anonymous)
}

func (h *lifecycle) put(policy, target string, doc object) {
	call[any](h.store, "PUT /v1/policies/"+policy+"/overrides?force=true", with(doc, fieldOf(target), target))
}

// write puts an override into both policies.
func (h *lifecycle) write(target string, doc object) {
	h.note("put", target, asJSON(doc))
	if h.editsWithWrite {
		h.editModel()
		h.putPolicy("steady")
		defer h.putPolicy("visited")
	}
	for _, policy := range lifecyclePolicies {
		h.put(policy, target, doc)
	}
}

// editModel changes or adds a limit. No change has a number in the range of these, because whether a boost is a raise
// or a cut depends on the limits at the time of its write.
func (h *lifecycle) editModel() {
	rate := choose[int64](h, 100, 120, 150)
	h.model.own["second"] = numbers{rate: rate, burst: rate}
	if h.IntN(2) == 0 {
		h.model.own["daily"] = numbers{rate: 5000}
	}
	h.note("with an edit to", h.model.own)
}

// remove names an action, a kind, or nothing.
func (h *lifecycle) remove(policy, target, what string) *api.Problem {
	query := url.Values{fieldOf(target): {target}}
	switch what {
	case "":
	case "allow", "deny", "ban":
		query.Set("action", what)
	default:
		query.Set("kind", what)
	}
	_, problem := try[any](h.store, "DELETE /v1/policies/"+policy+"/overrides?"+query.Encode(), nil)
	return problem
}

// ending adds a ttl or an until to doc, and returns the hour of that end.
func (h *lifecycle) ending(doc object) int {
	hours := choose(h, 1, 2, 5)
	if h.IntN(2) == 0 {
		doc["ttl"] = fmt.Sprint(hours, "h")
	} else {
		doc["until"] = h.now.Add(time.Duration(hours) * time.Hour).Format(time.RFC3339)
	}
	return h.hour + hours
}

func (h *lifecycle) drawPlan() string { return choose(h, slices.Sorted(maps.Keys(modelPlans))...) }

// drawChange returns a change to one limit, for the model and as the field limits.
func (h *lifecycle) drawChange(target string, mayMoveDay bool) (name string, a amendment, list []object) {
	name = choose(h, slices.Sorted(maps.Keys(h.model.own))...)
	l := object{"name": name}
	isOpen := !slices.ContainsFunc(widerTargets[target], h.model.closesSecond)
	switch option := h.IntN(4); {
	case option == 0 && name == "second" && isOpen: // a burst is refused for a closed limit
		a.burst = new(choose[int64](h, 3, 600, 9000))
		l["burst"] = *a.burst
	case option == 0 && name == "quota":
		a.overage = new(h.IntN(2) == 0)
		l["overage"] = *a.overage
	case option == 1 && name == "quota" && mayMoveDay:
		a.day = 21
		l["starts_on"] = a.day
	}
	if len(l) == 1 || h.IntN(2) == 0 {
		a.rate = new(choose[int64](h, 7, 7, 600, 600, 20_000, 900_000))
		if a.burst == nil && h.IntN(7) == 0 {
			*a.rate = 0
		}
		l["rate"] = *a.rate
	}
	return name, a, []object{l}
}

func (h *lifecycle) step() {
	target := choose(h, h.targets...)
	h.editsWithWrite = h.IntN(8) == 0
	steps := []func(string){
		h.subscribe, h.subscribe, h.startTrial, h.signContract, h.signContract, h.boost, h.boost, h.act, h.applyFile,
		h.removeLayer, h.removeLayer, h.wait, h.wait, h.spend, h.spend, h.visit, h.visit, h.restart,
	}
	choose(h, steps...)(target)
}

func (h *lifecycle) subscribe(target string) {
	plan := assigned{name: h.drawPlan(), day: choose[int64](h, 0, 0, 17, 19)}
	if current := h.model.targets[target].plan.name; current != "" && h.IntN(3) == 0 {
		plan.name = current
	}
	doc := object{"plan": plan.name}
	if plan.day != 0 {
		doc["starts_on"] = plan.day
	}
	if h.IntN(3) == 0 {
		plan.successor, plan.end = choose(h, h.drawPlan(), plan.name), h.ending(doc)
		doc["then"] = object{"plan": plan.successor}
	}
	h.write(target, doc)
	h.model.putPlan(target, plan)
}

func (h *lifecycle) startTrial(target string) {
	plan := h.drawPlan()
	doc := object{"plan": plan}
	end := h.ending(doc)
	h.write(target, doc)
	h.model.putTrial(target, plan, end)
}

func (h *lifecycle) signContract(target string) {
	name, a, list := h.drawChange(target, true)
	h.write(target, object{"limits": list})
	h.model.targets[target].putContract(name, a)
}

func (h *lifecycle) boost(target string) {
	name, a, list := h.drawChange(target, false)
	doc := object{"limits": list}
	end := h.ending(doc)
	h.write(target, doc)
	h.model.putBoost(target, name, a, end)
}

func (h *lifecycle) act(target string) {
	action, end := choose(h, "allow", "allow", "deny", "deny", "ban"), 0
	doc := object{"action": action}
	if action == "ban" {
		h.model.targets[target].isBanned = true
	} else {
		if h.IntN(2) == 0 {
			end = h.ending(doc)
		}
		h.model.targets[target].putAction(action, end)
	}
	h.write(target, doc)
}

func (h *lifecycle) applyFile(target string) {
	l, doc := h.model.targets[target], object{"from_file": true}
	switch h.IntN(3) {
	case 0:
		plan := h.drawPlan()
		doc["plan"] = plan
		l.putFile(plan, nil, "")
	case 1:
		name, a, list := h.drawChange(target, true)
		doc["limits"] = list
		l.putFile("", map[string]amendment{name: a}, "")
	default:
		action := choose(h, "allow", "deny")
		doc["action"] = action
		l.putFile("", nil, action)
	}
	h.write(target, doc)
}

func (h *lifecycle) removeLayer(target string) {
	what := choose(h, "", "", "plan", "trial", "contract", "boost", "file", "allow", "deny", "ban", "ban")
	h.note("remove", target, what)
	succeeds := true
	if l := h.model.targets[target]; what == "" {
		succeeds = l.removeUnnamed()
	} else {
		l.remove(what)
	}
	for _, policy := range lifecyclePolicies {
		if problem := h.remove(policy, target, what); (problem == nil) != succeeds {
			h.t.Fatalf("the removal returned %v; want success: %t", problem, succeeds)
		}
	}
}

func (h *lifecycle) wait(string) {
	h.note("an hour passes")
	h.hour++
	h.advance(time.Hour)
	for _, l := range h.model.targets {
		l.expire(h.hour)
	}
}

// spend makes the same take in both policies.
func (h *lifecycle) spend(target string) {
	cost := choose[int64](h, 3, 7, 90)
	h.note("take", cost, "for", keyOfTarget[target])
	var answers []string
	for _, policy := range lifecyclePolicies {
		request := h.account(policy, keyOfTarget[target]).request("cost", cost)
		d, problem := try[api.Decision](h.store, "POST /v1/take", request)
		answers = append(answers, fmt.Sprint(d.Allowed, asJSON(d.Limits), problem == nil))
	}
	testutil.Equal(h.t, "the answer in the visited policy", answers[1], answers[0])
}

// visit gives one policy a layer that replaces nothing, and then removes it or lets it expire.
func (h *lifecycle) visit(target string) {
	l := h.model.targets[target]
	what, doc := choose(h, "ban", "deny", "trial", "boost"), object{}
	isFree := false
	switch what {
	case "ban":
		doc["action"], isFree = what, !l.isBanned
	case "deny":
		doc["action"], isFree = what, len(l.covers) == 0
	case "trial":
		doc["plan"], isFree = h.drawPlan(), len(l.covers) == 0 && l.trial.name == ""
	default:
		_, _, doc["limits"] = h.drawChange(target, false)
		isFree = len(l.boosts) == 0
	}
	if !isFree {
		return
	}
	expires := h.IntN(2) == 0
	if expires || doc["action"] == nil {
		doc["ttl"] = "1h"
	}
	h.spend(target)
	h.note("visit", target, asJSON(doc), "until it expires:", expires)
	h.put("visited", target, doc)
	h.account("visited", keyOfTarget[target]).explain()
	if expires {
		h.wait(target)
	} else {
		testutil.Equal(h.t, "the problem of the removal", h.remove("visited", target, what), nil)
	}
	h.checkCounts(h.targets...)
}

// restart loads the catalog from its snapshot, or restores that as a backup.
func (h *lifecycle) restart(string) {
	h.change(catalogfsm.Command{BeginRestore: &catalogfsm.BeginRestore{}}) // a backup has the time of its last entry
	var file bytes.Buffer
	capture := h.node.Catalog().Capture()
	defer capture.Release()
	_, err := capture.WriteTo(&file)
	testutil.Must(h.t, err)
	if h.IntN(2) == 0 {
		h.note("restart")
		testutil.Must(h.t, h.node.Catalog().LoadSnapshot(&file))
		return
	}
	h.note("restore")
	id := h.node.CatalogView().PendingRestoreID()
	h.change(catalogfsm.Command{AddRestoreChunk: &catalogfsm.AddRestoreChunk{ID: id, Data: file.Bytes()}})
	h.change(catalogfsm.Command{FinishRestore: &catalogfsm.FinishRestore{ID: id, Replace: true}})
}

// checkLimits compares the sets that takes use with the model.
func (h *lifecycle) checkLimits() {
	actions := map[wire.Action]string{wire.Allow: "allow", wire.Deny: "deny"}
	for _, target := range widerTargets[h.targets[0]] {
		for _, policy := range []string{"steady", "visited", api.Anonymous("steady"), api.Anonymous("visited")} {
			_, isAnonymous := api.CutAnonymous(policy)
			set, _ := h.node.LimitSet(policy)
			set = set.ForKey(keyOfTarget[target])
			got := fmt.Sprint(actions[set.Action], numbersOf(set.Limits))
			want := fmt.Sprint(h.model.access(target), h.model.limits(target, isAnonymous))
			if got != want {
				h.t.Fatalf("in %s, the keys of %s have\n%s, want\n%s", policy, target, got, want)
			}
		}
	}
}

func numbersOf(limits []wire.Limit) map[string]numbers {
	all := map[string]numbers{}
	for _, l := range limits {
		n := numbers{rate: l.Rate, overage: l.Overage, day: int64(l.StartsOn)}
		if l.Name == "second" {
			n.burst = l.Burst
		}
		all[l.Name] = n
	}
	return all
}

// checkCounts compares what the keys of some targets have left in both policies, and their bills.
func (h *lifecycle) checkCounts(targets ...string) {
	for _, target := range targets {
		var books []string
		for _, policy := range lifecyclePolicies {
			a := h.account(policy, keyOfTarget[target])
			left := call[api.PeekResponse](h.store, "POST /v1/peek", a.request()).Limits
			books = append(books, fmt.Sprint(asJSON(left), a.rows()))
		}
		if books[0] != books[1] {
			h.t.Fatalf("%s has\n%s, but without the visits\n%s", keyOfTarget[target], books[1], books[0])
		}
	}
}

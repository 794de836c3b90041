package check

import (
	"cmp"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
)

// storePermitPolicies stores the policies for permits.
func (w *world) storePermitPolicies() {
	if w.strict {
		return
	}
	w.editPolicy("jobs", w.concurrencyLimit(), w.randomWindow("token_bucket", "b"))
	w.editPolicy("one", w.concurrencyLimit())
}

func (w *world) concurrencyLimit() api.Limit {
	return api.Limit{Name: "slots", Algorithm: "concurrency", Max: 1 + w.rnd.Int64N(3)}
}

// command applies a command to the catalog.
func (w *world) command(cmd catalogfsm.Command) *catalogfsm.Result {
	e, err := catalogfsm.Encode(uint64(w.now), cmd)
	if err != nil {
		w.t.Fatal(err)
	}
	index := uint64(len(w.log0)*2 + 2)
	res, err := w.catalog.Apply(index, e)
	if err != nil {
		w.t.Fatal(err)
	}
	w.log0 = append(w.log0, Entry{Group: 0, Index: index, Term: 1, Data: e})
	w.views = append(w.views, w.catalog.View())
	return res
}

// editPolicy changes a policy. Sometimes, the answer is lost.
func (w *world) editPolicy(name string, limits ...api.Limit) {
	for i := range limits {
		limits[i].Algorithm = cmp.Or(limits[i].Algorithm, "token_bucket")
	}
	doc := api.Policy{
		Name: name, Limits: limits, Mode: "strict", OnUnavailable: "closed", Enforcement: "enforce", MaxKeys: w.maxKeys,
	}
	if w.windows && !w.steady && w.chance(20) {
		doc.Enforcement = "shadow"
	}
	if w.windows && !w.steady && w.chance(5) {
		doc.Enforcement = "off"
	}
	if w.windows && w.chance(70) {
		doc.ZoneRules = zoneRules
	}
	e := Edit{Name: name, Call: w.now, Outcome: Done}
	w.advanceClock(2)
	res := w.command(catalogfsm.Command{PutPolicy: &catalogfsm.PutPolicy{Policy: doc}})
	w.advanceClock(2)
	e.Return, e.Policy = w.now, res.Policy
	if w.chance(10) {
		e.Return, e.Policy, e.Outcome = Forever, nil, Unknown
	}
	w.h.Edits = append(w.h.Edits, e)
}

// timeOfDay returns the time of day of a leader, which sometimes jumps.
func (w *world) timeOfDay() int64 {
	if w.chance(30) {
		w.skew = w.rnd.Int64N(6e9) - 3e9
	}
	return midnight.UnixNano() + w.now + w.skew
}

// randomWindow returns a random window.
func (w *world) randomWindow(algorithm, name string) api.Limit {
	pers := []time.Duration{500 * time.Millisecond, 2 * time.Second, 8 * time.Second, time.Minute, time.Hour, 7 * 24 * time.Hour}
	l := api.Limit{Name: name, Algorithm: algorithm, Rate: 3 + w.rnd.Int64N(20), Per: api.Duration(pers[w.rnd.IntN(len(pers))])}
	switch {
	case algorithm == "token_bucket":
		l.Burst = 3 + w.rnd.Int64N(15)
	case algorithm == "fixed_window" && w.chance(15):
		l.Per = api.Month
	}
	return l
}

// randomAlgorithm returns a limit with a random algorithm.
func (w *world) randomAlgorithm() string {
	return []string{"token_bucket", "fixed_window", "sliding_window"}[w.rnd.IntN(3)]
}

// randomPattern returns a random key or pattern.
func (w *world) randomPattern() string {
	return []string{"*", "{1}*", "{2}0", "{2}0*", "{0}1", "{0}1*", "{", "{*"}[w.rnd.IntN(8)]
}

// addOverride adds an override to the policy api.
func (w *world) addOverride(l api.Limit) {
	o := api.Override{Key: w.randomPattern(), Limits: []api.Limit{l}}
	if w.chance(40) {
		o.TTL = api.Duration(time.Second)
	}
	w.command(catalogfsm.Command{PutOverride: &catalogfsm.PutOverride{Policy: "api", Override: o}})
}

func (w *world) deletePolicy(name string) {
	call := w.now
	w.advanceClock(2)
	res := w.command(catalogfsm.Command{DeletePolicy: &catalogfsm.DeletePolicy{Name: name}})
	w.advanceClock(2)
	if res.Err == nil {
		w.h.Edits = append(w.h.Edits, Edit{Name: name, Call: call, Return: w.now, Outcome: Done, Deletion: true})
	}
}

// editJobs changes the number of slots, or replaces the concurrency limit.
func (w *world) editJobs() {
	name := []string{"jobs", "one", "two"}[w.rnd.IntN(3)]
	switch w.rnd.IntN(6) {
	case 0:
		w.editPolicy(name, w.randomWindow("token_bucket", "slots"), w.randomWindow("token_bucket", "b"))
	case 1:
		w.deletePolicy("one")
		w.editPolicy("one", w.concurrencyLimit())
	case 2:
		l := w.concurrencyLimit()
		l.Name = "b"
		w.editPolicy(name, l)
	default:
		w.editPolicy(name, w.concurrencyLimit(), w.randomWindow("token_bucket", "b"))
	}
}

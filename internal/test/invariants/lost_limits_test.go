package invariants

import (
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// Each story is told twice: leave does nothing, or takes the limit away. It must then have as many tokens, now and later.
var storiesOfLostLimits = map[string]func(a account, leave func()){
	"it refills": func(a account, leave func()) {
		a.take(10)
		a.advance(50 * time.Minute)
		leave()
		a.advance(5 * time.Minute)
	},
	"a refund and a lower commit": func(a account, leave func()) {
		receipt, id := a.take(4), a.reserve(5)
		leave()
		a.refund("receipt", receipt, "cost", 1)
		a.refund("receipt", a.commit(id, 3), "cost", 1)
	},
	"the refund of a higher commit": func(a account, leave func()) {
		a.take(8)
		id := a.reserve(2)
		leave()
		a.refund("receipt", a.commit(id, 10))
	},
	"a debt": func(a account, leave func()) {
		a.commit(a.reserve(5), 16)
		leave()
	},
	"a take that waits": func(a account, leave func()) {
		a.take(10)
		a.take(4, "max_wait_ms", 2*window.Milliseconds())
		leave()
	},
	"its refund": func(a account, leave func()) {
		a.take(10)
		receipt := a.take(4, "max_wait_ms", 2*window.Milliseconds())
		leave()
		a.advance(70 * time.Minute)
		a.refund("receipt", receipt)
	},
}

var waysToLoseImages = map[string]func(account){
	"closed":            func(a account) { a.override("plan", "text") },
	"closed by a boost": func(a account) { a.override("limits", []object{{"name": "images", "rate": 0}}, "ttl", "9h") },
	"removed":           func(a account) { a.putList([]object{bill(1000)}) },
}

func (a account) putImages(fields ...any) {
	images := with(object{"name": "images", "rate": 10, "per": "1h"}, fields...)
	a.putPolicy(limits(images, bill(1000)), "plans", object{"text": []object{{"name": "images", "rate": 0}}})
}

func TestALimitComesBackAsIfItHadNeverBeenGone(t *testing.T) {
	for _, fields := range [][]any{
		{}, {"algorithm", "sliding_window"}, {"algorithm", "fixed_window"}, {"algorithm", "fixed_window", "keep", 9},
		{"algorithm", "first_use_window"},
	} {
		for how, lose := range waysToLoseImages {
			for name, story := range storiesOfLostLimits {
				tell := func(a account, leave func()) (left [3]int64) {
					a.putImages(fields...)
					story(a, leave)
					a.removeAllOverrides()
					for i := range left {
						left[i] = a.left()
						a.advance(window / 2)
					}
					return left
				}
				cases{name + ", " + how + asJSON(fields): func(a account) {
					if how == "removed" {
						a = a.beforeFinalizing()
					}
					steady := newStore(t, a.node.ActiveFormat()).account(a.Policy, a.Key)
					testutil.Equal(a.t, "the tokens left", tell(a, func() { lose(a) }), tell(steady, func() {}))
				}}.run(t)
			}
		}
	}
}

func TestALimitThatIsGoneGetsOnlyTheRefundsOfItsOwnTakes(t *testing.T) {
	cases{
		"not those of a later take": func(a account) {
			a = a.beforeFinalizing()
			a.putImages()
			a.take(10)
			waysToLoseImages["removed"](a)
			receipt := a.take(6)
			a.refund("cost", 1)
			waysToLoseImages["closed"](a)
			a.refund("receipt", receipt)
			a.removeOverride()
			a.wantLeft(0)
		},
		"a closed one can have no later take": func(a account) {
			a.putImages()
			a.take(10)
			waysToLoseImages["closed"](a)
			a.refund("cost", 3)
			a.removeOverride()
			a.wantLeft(3)
		},
	}.run(t)
}

package outbox

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestAQueueActsLikeAList(t *testing.T) {
	rng := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	var q Queue
	var list []Message
	for step := range 5000 {
		m := NewMessage(api.Warning{}, 0, rng.Int64N(30))
		i := slices.Index(list, m)
		if growing := step/200%2 == 0; growing == (rng.IntN(20) > 0) {
			if q.Add(m); i < 0 {
				list = append(list, m)
			}
		} else if testutil.Equal(t, "removed", q.Remove(m.ID()), i >= 0); i >= 0 {
			list = slices.Delete(list, i, i+1)
		}
		var want Backlog
		if len(list) > 0 {
			want = Backlog{len(list), len(list) * len(m), list[0].Wall()}
		}
		same := slices.EqualFunc(q.All(), list, func(it Item, m Message) bool { return it.Message == m && q.Has(it) })
		if !same || q.Backlog() != want || len(q.items) > 2*len(list) {
			t.Fatalf("step %d: the queue has %+v in %d places, want %+v; same order: %t", step, q.Backlog(), len(q.items), want, same)
		}
	}
}

func TestMalformedMessagesAreRejected(t *testing.T) {
	w := api.Warning{Policy: "p", Key: "k", LimitName: "l", Threshold: "1%", Used: 1 << 60, Limit: 2, Unit: "u"}
	m, err := ParseMessage([]byte(NewMessage(w, 7, 9)))
	testutil.Must(t, err)
	testutil.Equal(t, "the warning", m.Warning(), w)
	malformed := []Message{m + "x", NewMessage(w, api.Slots, 9)}
	for i := range len(m) {
		malformed = append(malformed, m[:i])
	}
	for _, bad := range malformed {
		if _, err := ParseMessage([]byte(bad)); err == nil {
			t.Errorf("%q was accepted", bad)
		}
	}
}

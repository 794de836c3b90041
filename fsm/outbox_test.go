package fsm

import (
	"fmt"
	"slices"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/outbox"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// causeWarnings makes n new keys reach their warn_at.
func (r *rig) causeWarnings(n int) {
	set := slowSet("p", 0).LimitSet
	set.Limits[0].WarnAt = 80
	r.applyBatch(1, takesOf(n, 4, func(i int) string { return fmt.Sprint(r.index, "-", i) }), policy.NewSet(set))
	testutil.Equal(r.t, "events", len(r.last.Events), n)
}

func waitingIn(machines ...*Machine) (list []outbox.Message) {
	for _, m := range machines {
		for _, it := range m.Outbox().All() {
			list = append(list, it.Message)
		}
	}
	slices.Sort(list)
	return list
}

func (r *rig) wantOutbox(pending int, dropped int64) {
	r.t.Helper()
	stats := r.m.Stats()
	testutil.Equal(r.t, "pending", stats.Outbox.Len, pending)
	testutil.Equal(r.t, "dropped", stats.Webhook.Dropped(stats.Timestamp), dropped)
}

func TestWarningsAreKeptOnlyWhileThereIsAURL(t *testing.T) {
	r := newRig(t)
	r.causeWarnings(3)
	r.apply(EncodeWebhook(1, 10, 7))
	r.wantOutbox(0, 0)
	r.causeWarnings(3)
	acks := []Ack{{waitingIn(r.m)[0].ID(), false}, {waitingIn(r.m)[1].ID(), true}}
	for range 2 {
		r.apply(EncodeAcks(1, acks))
		r.restart()
		r.apply(EncodeWebhook(1, 9, 0)) // from a leader with an old catalog
		r.wantOutbox(1, 1)
	}
	r.apply(EncodeWebhook(1, 11, 0))
	r.causeWarnings(3)
	r.wantOutbox(0, 0)
}

func TestAFullOutboxDropsNewWarningsAndSaysSoForADay(t *testing.T) {
	r := newRig(t)
	r.apply(EncodeWebhook(1, 1, 7))
	for i := range int64(outbox.MaxMessages - 2) {
		r.m.enqueue(outbox.NewMessage(api.Warning{}, 0, i))
	}
	r.causeWarnings(5)
	r.apply(EncodeTick(forgetDropsAfter))
	r.wantOutbox(outbox.MaxMessages, 3)
	r.apply(EncodeTick(forgetDropsAfter + 2))
	r.wantOutbox(outbox.MaxMessages, 0)
}

func TestOnlyTheSameSeedGivesTheSameWebhookID(t *testing.T) {
	idWith := func(seed uint64) outbox.ID {
		r := newRig(t)
		r.apply(EncodeWebhook(1, 1, seed))
		r.causeWarnings(1)
		return waitingIn(r.m)[0].ID()
	}
	if first := idWith(1); idWith(1) != first || idWith(2) == first {
		t.Errorf("the seeds 1, 1 and 2 give %v, %v and %v", first, idWith(1), idWith(2))
	}
}

func TestWaitingWarningsOutlastARestoreAndAFork(t *testing.T) {
	r := newRig(t)
	r.apply(EncodeWebhook(1, 1, 7))
	r.causeWarnings(7000) // more than one chunk
	chunks := [][]byte{nil}
	testutil.Must(t, r.m.Split(new([api.Slots]uint32), func(_ uint32, chunk []byte) error {
		chunks = append(chunks, chunk)
		return nil
	}))
	r.causeWarnings(5)
	want, queue := waitingIn(r.m), r.m.Outbox()
	r.apply(EncodeAcks(1, []Ack{{ID: queue.All()[0].ID()}}))
	for i, chunk := range chunks {
		r.apply(EncodeRestoreChunk(1, 2, i, chunk))
	}
	r.apply(EncodeRestoreEnd(1, 2, true))
	r.apply(EncodeFork(1, Fork{Version: 99, Child: 2, To: api.Slots / 2}))
	child := r.last.Forked.Machine
	testutil.Equal(t, "the same warnings wait", slices.Equal(waitingIn(r.m, child), want), true)
	testutil.Equal(t, "the sender's queue is still in use", r.m.Outbox() == queue, true)
	for _, m := range []*Machine{r.m, child} {
		foreign := func(w outbox.Message) bool { return !m.Owns(api.Slot(w.Warning().Key)) }
		if slices.ContainsFunc(waitingIn(m), foreign) || !m.Stats().Webhook.IsOn() {
			t.Errorf("shard %d has warnings of other slots, or keeps no more", m.shard)
		}
	}
}

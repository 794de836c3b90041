package check

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/wire"
)

// world makes random histories and logs with the store's state machines. It simulates callers, lost answers, retries and new
// leaders in one goroutine. The histories are correct unless a test breaks a state machine.
type world struct {
	t   testing.TB
	rnd *rand.Rand

	setup
	now     int64 // ns on the recorder's clock
	skew    int64 // how far the leaders' wall clocks are off
	h       History
	groups  []*worldShard
	catalog *catalogfsm.Machine
	log0    []Entry               // the catalog's log
	views   []*catalogfsm.View    // newest last
	busy    []int64               // when each client stops waiting for its answer
	session map[int]*wire.Session // by client and shard; not every client uses sessions
	ids     int
	batches int64
	pending []*sentBatch
	leases  []callerHold // leases that have not ended yet
	holds   []callerHold // reservations and permits that callers know about; some have ended
	last    int          // number of the last hold that was requested
}

// setup configures a world.
type setup struct {
	shards    int
	tags      int   // each tag has a few keys; few tags make hot keys
	steady    bool  // policies are not edited
	windows   bool  // policies have limits of all algorithms, and takes wait
	strict    bool  // there are neither holds nor syncs
	holding   bool  // most operations are on reservations and permits
	maxKeys   int64 // each policy's max_keys, or 0
	fast      int64 // how much too fast cluster time runs, in percent
	machineOf func(shard uint32) machine
}

// defaultSetup has many keys, and policies change.
func defaultSetup(shards int) setup {
	return setup{shards: shards, tags: 6, machineOf: func(shard uint32) machine { return correctMachine{fsm.New(shard)} }}
}

// calendarSetup has windows, and clocks jump.
func calendarSetup() setup {
	s := defaultSetup(2)
	s.tags, s.windows = 2, true
	return s
}

// holdsSetup has reservations and permits of few keys.
func holdsSetup() setup {
	s := defaultSetup(2)
	s.tags, s.steady, s.holding = 1, true, true
	return s
}

// crowdedSetup has more keys than its policies allow, so overflow buckets decide for some.
func crowdedSetup() setup {
	s := defaultSetup(2)
	s.maxKeys = 4
	return s
}

// hotKeysSetup has few keys, and policies don't change.
func hotKeysSetup() setup {
	s := defaultSetup(2)
	s.tags, s.steady, s.strict = 1, true, true
	return s
}

// worldShard is a shard with one replica.
type worldShard struct {
	id      uint32
	machine machine
	index   uint64
	term    uint64
	lag     int64 // cluster time is behind the recorder's clock by this, ns
	entries []Entry
}

// machine is a shard's state machine, which can have a bug.
type machine interface {
	Apply(index uint64, entry []byte) ([][]byte, error)
}

// correctMachine is the store's state machine.
type correctMachine struct{ *fsm.Machine }

func (m correctMachine) Apply(index uint64, entry []byte) ([][]byte, error) {
	a, err := m.Machine.Apply(index, entry)
	if err != nil {
		return nil, err
	}
	return a.Replies, nil
}

func newWorld(t testing.TB, seed uint64, s setup) *world {
	w := &world{
		t: t, setup: s, rnd: rand.New(rand.NewPCG(seed, 1)), now: int64(time.Second),
		catalog: catalogfsm.New(), busy: make([]int64, 12), session: map[int]*wire.Session{},
	}
	w.views = append(w.views, w.catalog.View())
	m := api.EvenSlotMap(uint32(s.shards))
	w.command(catalogfsm.Command{Init: &catalogfsm.Init{ClusterID: "c", SlotMap: m}})
	for id := uint32(1); id <= uint32(w.setup.shards); id++ {
		s := &worldShard{id: id, machine: s.machineOf(id), term: 1, index: 1}
		w.groups = append(w.groups, s)
		w.append(s, fsm.EncodeOwn(w.stamp(s), m.Version, m.Ranges))
	}
	if w.windows {
		for _, s := range w.groups {
			w.append(s, fsm.EncodeClock(w.stamp(s), w.timeOfDay()))
		}
		w.editPolicy("api", w.randomWindow("fixed_window", "burst"))
		w.editPolicy("two", w.randomWindow("sliding_window", "a"), w.randomWindow("token_bucket", "b"))
		w.editPolicy("slow", w.randomWindow("fixed_window", "daily"), w.randomWindow("sliding_window", "b"))
		w.storePermitPolicies()
		return w
	}
	w.editPolicy("api", api.Limit{Name: "burst", Rate: 10, Per: api.Duration(time.Second), Burst: 10})
	w.editPolicy("two",
		api.Limit{Name: "a", Rate: 3, Per: api.Duration(time.Second), Burst: 5},
		api.Limit{Name: "b", Rate: 7, Per: api.Duration(7 * time.Second / 2), Burst: 6})
	w.editPolicy("slow", api.Limit{Name: "daily", Rate: 100, Per: api.Duration(24 * time.Hour), Burst: 30})
	w.storePermitPolicies()
	return w
}

func (w *world) stamp(s *worldShard) uint64 {
	return uint64((w.now - s.lag) * (100 + w.fast) / 100)
}

// midnight is when the world starts. zoneRules has clock changes soon after that.
var (
	midnight  = time.Date(2026, time.October, 25, 0, 59, 50, 0, time.UTC)
	zoneRules = []api.ZoneShift{{0, 7200}, {midnight.Unix() + 10, 3600}, {midnight.Unix() + 15, 5401}, {midnight.Unix() + 60, -1802}}
)

// append adds an entry to a shard's log and applies it.
func (w *world) append(s *worldShard, e []byte) [][]byte {
	s.index += 2 // leave a gap for Raft's own entries
	s.entries = append(s.entries, Entry{Group: s.id, Index: s.index, Term: s.term, Data: e})
	replies, err := s.machine.Apply(s.index, e)
	if err != nil {
		w.t.Fatal(err)
	}
	return replies
}

func (w *world) chance(percent int) bool { return w.rnd.IntN(100) < percent }

// advanceClock waits for up to ms milliseconds.
func (w *world) advanceClock(ms int) { w.now += 1 + w.rnd.Int64N(int64(ms)*1e6) }

// run runs this many steps, and then waits for all answers.
func (w *world) run(steps int) *world {
	for range steps {
		w.step()
	}
	w.drain()
	return w
}

// drain waits for all answers.
func (w *world) drain() {
	for len(w.pending) > 0 {
		w.commitSome(w.pending[0].shard, 100)
	}
}

func (w *world) step() {
	w.advanceClock(20)
	switch n := w.rnd.IntN(1000); {
	case n < 600:
		w.sendRequest()
	case n < 950:
		if len(w.pending) > 0 {
			w.commitSome(w.pending[w.rnd.IntN(len(w.pending))].shard, 80)
		}
	case n < 965:
		s := w.groups[w.rnd.IntN(len(w.groups))]
		if w.windows {
			w.append(s, fsm.EncodeClock(w.stamp(s), w.timeOfDay()))
			return
		}
		w.append(s, fsm.EncodeTick(w.stamp(s)))
	case n < 980: // a new leader, which loses some of the time since the last stamp
		s := w.groups[w.rnd.IntN(len(w.groups))]
		s.term++
		s.lag += w.rnd.Int64N(1e8)
	case n < 994 && !w.steady && !w.strict && w.chance(25):
		w.editJobs()
	case n < 994 && w.windows && !w.steady:
		names := []string{"burst", "a", "b", "daily"}
		switch w.rnd.IntN(6) {
		case 0:
			w.addOverride(w.randomWindow(w.randomAlgorithm(), "burst"))
		case 1:
			w.deletePolicy("slow")
			w.editPolicy("slow", w.randomWindow(w.randomAlgorithm(), "daily"))
		case 2:
			w.editPolicy("two", w.randomWindow(w.randomAlgorithm(), "a"), w.randomWindow(w.randomAlgorithm(), "b"))
		default:
			policy := []string{"api", "two", "slow"}[w.rnd.IntN(3)]
			w.editPolicy(policy, w.randomWindow(w.randomAlgorithm(), names[w.rnd.IntN(4)]))
		}
	case n < 994 && !w.steady:
		rate, burst := w.rnd.Int64N(20)+1, w.rnd.Int64N(15)+3
		switch w.rnd.IntN(7) {
		case 4, 5:
			w.addOverride(api.Limit{Name: "burst", Algorithm: "token_bucket", Rate: rate, Per: api.Duration(time.Second), Burst: burst})
		case 6:
			w.command(catalogfsm.Command{DeleteOverride: &catalogfsm.DeleteOverride{Policy: "api", Key: w.randomPattern()}})
			w.command(catalogfsm.Command{Expire: &catalogfsm.Expire{}})
		case 0:
			w.editPolicy("api", api.Limit{Name: "burst", Rate: rate, Per: api.Duration(time.Second), Burst: burst})
		case 1:
			w.editPolicy("two",
				api.Limit{Name: "a", Rate: rate, Per: api.Duration(time.Second), Burst: burst},
				api.Limit{Name: "c", Rate: 2, Per: api.Duration(time.Second), Burst: burst})
		case 2:
			w.editPolicy("two", api.Limit{Name: "b", Rate: rate, Per: api.Duration(3 * time.Second), Burst: burst})
		default:
			w.command(catalogfsm.Command{RemoveMember: &catalogfsm.RemoveMember{ID: fmt.Sprintf("n%d", len(w.h.Edits)%7)}})
			w.deletePolicy("slow")
			w.editPolicy("slow", api.Limit{Name: "daily", Rate: 100, Per: api.Duration(24 * time.Hour), Burst: burst})
		}
	case n < 998:
		w.now += int64(w.rnd.IntN(5000)) * 1e6
	case w.steady:
	default: // skip past the deduplication window while no retries are pending
		w.drain()
		w.now += int64(time.Duration(w.rnd.IntN(12)) * time.Minute)
	}
}

// commitSome makes an entry of some of a shard's batches.
func (w *world) commitSome(s *worldShard, percent int) {
	var e fsm.EntryWriter
	var sealed []*sentBatch
	w.pending = slices.DeleteFunc(w.pending, func(b *sentBatch) bool {
		if b.shard != s || !w.chance(percent) {
			return false
		}
		e.Add(&b.batch, b.sets)
		sealed = append(sealed, b)
		return true
	})
	if len(sealed) == 0 {
		return
	}
	entry := e.Seal(w.stamp(s))
	for i, reply := range w.append(s, entry) {
		b := sealed[i]
		b.copies--
		if b.copies > 0 {
			b.twice = true
			w.pending = append(w.pending, b)
		} else if b.heard {
			w.answer(b, reply)
		} else {
			w.failBatch(b, Unknown, api.OutcomeUnknown)
		}
	}
}

// answer delivers the answers of a batch.
func (w *world) answer(b *sentBatch, encoded []byte) {
	reply, err := wire.DecodeReply(encoded)
	if err != nil {
		w.t.Fatal(err)
	}
	back := w.now + w.rnd.Int64N(5e6)
	var res wire.Result
	for _, at := range b.ops {
		if ok, err := reply.Next(&res); err != nil || !ok {
			w.t.Fatalf("no result for operation %d: %v", at, err)
		}
		op := &w.h.Ops[at]
		w.busy[op.Client] = back + 1
		op.Return = back
		if res.Status == wire.StatusError {
			op.Outcome, op.Code = NotApplied, res.Code
			if b.twice && b.batch.Session.Seq == 0 && op.RequestID == "" && (op.makesHold() || op.actsOnHold()) {
				// the first may have been applied
				op.Outcome, op.Return = Unknown, Forever
			}
			continue
		}
		op.Outcome = Done
		op.Answer = AnswerOf(&res, reply)
		switch res.Status {
		case wire.StatusHeld:
			if w.chance(80) { // else it is left to expire
				w.holds = append(w.holds, callerHold{op.Kind, op.Policy, op.Key, res.Hold.ID, op.Cost})
			}
		case wire.StatusLeased:
			w.leases = append(w.leases, callerHold{Lease, op.Policy, op.Key, res.Hold.ID, res.Hold.Granted})
		}
		if len(res.Limits) == 1 && op.Kind != Peek {
			op.Answer.Limits = nil
		}
	}
}

// input returns the history and three replicas. One of them has restarted, and one started late.
func (w *world) input() Input {
	var all []Entry
	all = append(all, w.log0...)
	for _, s := range w.groups {
		all = append(all, s.entries...)
	}
	again := slices.Clone(all)
	for i := range 5 {
		again = append(again, w.log0[i*len(w.log0)/5:]...)
	}
	again = append(again, w.groups[0].entries[len(w.groups[0].entries)/2:]...)
	return Input{
		History: &w.h,
		Replicas: []*Replica{
			{Node: "n1", Entries: all},
			{Node: "n2", Entries: again},
			{Node: "n3", Entries: w.groups[0].entries[len(w.groups[0].entries)/3:]},
		},
	}
}

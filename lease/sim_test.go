package lease

import (
	"container/heap"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
)

var errLost = errors.New("lost")

const second = int64(time.Second)

// modelStore is a model of the store with one key and one token bucket. Its level is exact: it
// counts tokens times per.
type modelStore struct {
	t           *testing.T
	set         api.SetInfo
	rate, per   int64
	burst       int64
	at, level   int64 // syncs can make level negative
	index       uint64
	leases      map[api.HoldID]*modelLease
	byIndex     map[uint64]*modelLease
	charged     int64 // tokens of all leases so far
	spent       int64 // as reported by the holders
	returned    int64
	expired     int64
	outstanding int64
	nextExpiry  int64 // no lease expires earlier
	synced      int64 // tokens charged by syncs
	ops         int
}

// modelLease is a lease as the store knows it, and the tokens really spent from it.
type modelLease struct {
	granted, expires int64
	settled          bool // nobody may spend from it any more
	admitted         int64
}

func newModelStore(t *testing.T, set api.SetInfo) *modelStore {
	l := set.Limits[0]
	return &modelStore{
		t: t, set: set, rate: l.Rate, per: l.Per, burst: l.Burst, level: l.Burst * l.Per,
		leases: map[api.HoldID]*modelLease{}, byIndex: map[uint64]*modelLease{},
	}
}

// advance moves the bucket to a later time. Leases expire in order, and their tokens count
// against the burst until then.
func (s *modelStore) advance(now int64) {
	for now >= s.nextExpiry {
		var first api.HoldID
		s.nextExpiry = math.MaxInt64
		for id, l := range s.leases {
			if l.expires < s.nextExpiry || l.expires == s.nextExpiry && slices.Compare(id[:], first[:]) < 0 {
				first, s.nextExpiry = id, l.expires
			}
		}
		if now >= s.nextExpiry {
			s.refill(s.nextExpiry)
			s.outstanding -= s.leases[first].granted
			s.expired += s.leases[first].granted
			delete(s.leases, first)
		}
	}
	s.refill(now)
}

func (s *modelStore) refill(now int64) {
	s.level = min(s.level+s.rate*(now-s.at), (s.burst-s.outstanding)*s.per)
	s.at = now
}

// apply applies one operation and returns the answer.
func (s *modelStore) apply(now int64, op *api.Op) *api.Result {
	s.ops++
	s.index++
	s.advance(now)
	res := &api.Result{Commit: api.Commit{Index: s.index}}
	cost, have := op.Cost, s.level/s.per
	if s.level < 0 {
		have = 0
	}
	switch op.Kind {
	case api.Take:
		res.Status = api.StatusDenied
		if have >= cost {
			res.Status = api.StatusAllowed
			s.level -= cost * s.per
			cost = 0
		}
	case api.Lease:
		cost = op.Hold.Need
		res.Status = api.StatusDenied
		if have >= cost {
			granted := max(cost, min(op.Cost, have/int64(len(s.leases)+2)))
			l := &modelLease{granted: granted, expires: now + op.Hold.TTL*1_000_000}
			s.nextExpiry = min(s.nextExpiry, l.expires)
			s.leases[op.Hold.ID], s.byIndex[s.index] = l, l
			s.level -= granted * s.per
			s.charged += granted
			s.outstanding += granted
			res.Status, res.Hold = api.StatusLeased, &api.HoldOutcome{ID: op.Hold.ID, Granted: granted}
			cost = 0
		}
	case api.Settle:
		l := s.leases[op.Hold.ID]
		if l == nil {
			res.Status, res.Code = api.StatusError, api.NotFound
			return res
		}
		if op.Cost != l.admitted {
			s.t.Fatalf("a lease of %d was settled with %d tokens spent, but %d were", l.granted, op.Cost, l.admitted)
		}
		delete(s.leases, op.Hold.ID)
		l.settled = true
		s.outstanding -= l.granted
		s.spent += op.Cost
		s.returned += l.granted - op.Cost
		s.level = min(s.level+(l.granted-op.Cost)*s.per, (s.burst-s.outstanding)*s.per)
		res.Status, res.Hold = api.StatusSettled, &api.HoldOutcome{Committed: op.Cost, Refunded: l.granted - op.Cost}
		return res
	case api.Sync:
		res.Status = api.StatusState
		s.synced += cost
		s.level -= cost * s.per
		cost = 1
	}
	s.checkBalance()
	res.Limits = []api.LimitValues{{
		Remaining: max(0, s.level/s.per), ResetAfter: s.microsUntil(s.burst),
	}}
	if cost > 0 {
		res.Limits[0].RetryAfter = s.microsUntil(cost)
		if op.Kind != api.Sync && cost > s.burst-s.outstanding {
			res.Limits[0].RetryAfter = uint64(second / 1000) // leases have to end first
		}
	}
	return res
}

// microsUntil returns the microseconds until there are that many tokens, ignoring leases.
func (s *modelStore) microsUntil(tokens int64) uint64 {
	ns := max(0, (tokens*s.per-s.level+s.rate-1)/s.rate)
	return uint64(ns+999) / 1000
}

// checkBalance checks that no token was lost or created.
func (s *modelStore) checkBalance() {
	if s.charged != s.spent+s.returned+s.expired+s.outstanding {
		s.t.Fatalf("charged %d, spent %d, returned %d, expired %d, outstanding %d", s.charged, s.spent, s.returned, s.expired, s.outstanding)
	}
}

// meter measures by how much the admitted takes exceed a token bucket, over any period.
type meter struct {
	rate, per, burst int64
	at, level        int64
	excess, total    int64
}

func (m *meter) admit(now, cost int64) {
	if now < m.at {
		panic("admissions out of order")
	}
	m.level = min(m.level+m.rate*(now-m.at), m.burst*m.per)
	m.at = now
	m.level -= cost * m.per
	m.total += cost
	m.excess = max(m.excess, (-m.level+m.per-1)/m.per)
}

// world runs events in virtual time.
type world struct {
	rng    *rand.Rand
	now    int64
	events events
	n      int
	store  *modelStore
	meter  meter
}

type event struct {
	at int64
	n  int
	do func()
}

type events []event

func (q events) Len() int { return len(q) }
func (q events) Less(i, j int) bool {
	return q[i].at < q[j].at || q[i].at == q[j].at && q[i].n < q[j].n
}
func (q events) Swap(i, j int) { q[i], q[j] = q[j], q[i] }
func (q *events) Push(x any)   { *q = append(*q, x.(event)) }
func (q *events) Pop() any {
	last := (*q)[len(*q)-1]
	*q = (*q)[:len(*q)-1]
	return last
}

func newWorld(t *testing.T, seed uint64, set api.SetInfo) *world {
	l := set.Limits[0]
	return &world{
		rng: rand.New(rand.NewPCG(seed, 1)), store: newModelStore(t, set),
		meter: meter{rate: l.Rate, per: l.Per, burst: l.Burst, level: l.Burst * l.Per},
	}
}

func (w *world) after(d int64, f func()) {
	w.n++
	heap.Push(&w.events, event{w.now + max(0, d), w.n, f})
}

// run runs events until there are none left, or until end.
func (w *world) run(end int64) {
	for len(w.events) > 0 && w.events[0].at <= end {
		e := heap.Pop(&w.events).(event)
		w.now = e.at
		e.do()
	}
	w.now = end
}

// peer is a process that takes tokens.
type peer struct {
	w           *world
	table       *Table
	clockRate   int64 // its clock: parts per million of true time
	offset      int64
	delay       int64 // one way, at most
	lossy       bool  // some messages are lost
	partitioned bool  // all are
	dead        bool
	syncsLate   bool // its first sync comes as late as possible
	wakes       int
	requests    int
	takes       int
	storeTakes  int // takes that went to the store
	spent       int64
	waiting     []*waiter
}

type waiter struct {
	cost    int64
	round   int
	request *Request
}

func (w *world) newPeer() *peer {
	p := &peer{w: w, clockRate: 1_000_000, delay: 3_000_000, offset: 1}
	random := func() uint64 {
		if p.syncsLate {
			return math.MaxUint64 - math.MaxUint64%uint64(w.store.set.SyncInterval*1_000_000) - 1
		}
		return w.rng.Uint64()
	}
	p.table = NewTable(Config{
		Random: random, Instance: w.rng.Uint64(), Send: p.send,
		Wake: func(at int64) {
			p.wakes++
			n := p.wakes
			w.after((at-p.now())*1_000_000/p.clockRate+1, func() {
				if !p.dead && n == p.wakes {
					p.table.Tick(p.now())
				}
			})
		},
	})
	return p
}

// createEntry creates the entry without asking the store.
func (p *peer) createEntry() { p.table.Put(p.now(), "p", "k", &p.w.store.set, nil) }

// now returns the time of the peer's clock.
func (p *peer) now() int64 {
	return p.offset + p.w.now/1_000_000*p.clockRate + p.w.now%1_000_000*p.clockRate/1_000_000
}

// latency returns how long a message takes.
func (p *peer) latency() int64 { return 1 + p.w.rng.Int64N(p.delay) }

func (p *peer) lost() bool { return p.partitioned || p.lossy && p.w.rng.IntN(10) == 0 }

// send delivers a request and its answer. Either may get lost; then the request times out.
func (p *peer) send(req *Request) {
	p.requests++
	ended := false
	end := func(results []*api.Result) {
		if p.dead || ended {
			return
		}
		ended = true
		for i, r := range results {
			req.Result(i, &p.w.store.set, r)
		}
		req.End(p.now(), errLost)
		p.wake()
	}
	p.w.after(100_000_000, func() { end(nil) })
	if p.lost() {
		return
	}
	p.w.after(p.latency(), func() {
		var results []*api.Result
		for i := range req.Ops {
			results = append(results, p.w.store.apply(p.w.now, &req.Ops[i]))
		}
		if !p.lost() {
			p.w.after(p.latency(), func() { end(results) })
		}
	})
}

// wake continues the takes that waited for a request.
func (p *peer) wake() {
	waiting := p.waiting
	p.waiting = nil
	for _, w := range waiting {
		select {
		case <-w.request.Done():
			if w.request.Err() == nil {
				p.try(w)
			}
		default:
			p.waiting = append(p.waiting, w)
		}
	}
}

func (p *peer) take(cost int64) {
	p.takes++
	p.try(&waiter{cost: cost})
}

func (p *peer) try(w *waiter) {
	set := &p.w.store.set
	if e := p.table.Get("p", "k"); e != nil && w.round < 3 {
		switch out := e.Take(p.now(), w.cost); out.Verdict {
		case Allowed:
			p.admit(out, w.cost)
			return
		case Denied:
			return
		case Wait:
			w.round++
			w.request = out.Wait
			p.waiting = append(p.waiting, w)
			return
		}
	}
	p.storeTakes++
	if p.lost() {
		return
	}
	op := &api.Op{Kind: api.Take, Key: "k", Cost: w.cost}
	p.w.after(p.latency(), func() {
		res := p.w.store.apply(p.w.now, op)
		if res.Status == api.StatusAllowed {
			p.w.meter.admit(p.w.now, op.Cost)
		}
		p.w.after(p.latency(), func() {
			if p.dead {
				return
			}
			if e := p.table.Put(p.now(), "p", "k", set, res); e != nil {
				e.Learn(p.now(), set, res)
			}
		})
	})
}

// admit records tokens spent from memory.
func (p *peer) admit(out Outcome, cost int64) {
	w := p.w
	w.meter.admit(w.now, cost)
	p.spent += cost
	if w.store.set.Mode != api.Leased {
		return
	}
	l := w.store.byIndex[out.State.Commit.Index]
	l.admitted += cost
	if l.settled || l.admitted > l.granted {
		w.store.t.Fatalf("spending from a lease of %d, of which %d are spent; settled: %v", l.granted, l.admitted, l.settled)
	}
}

func leasedSet(rate, burst int64) api.SetInfo {
	return api.SetInfo{Policy: "p", Revision: 1, Mode: api.Leased, LeaseTTL: 2000,
		Limits: []api.LimitInfo{{Name: "l", Rate: rate, Per: second, Burst: burst}}}
}

// Hundreds of processes take leases on one bucket. Their clocks drift; they crash, lose their
// connection, and lose messages. After every step of the store, charged = spent + returned +
// expired + outstanding. Each lease is settled for exactly what was spent, and nothing is
// spent from it afterwards. No period admits more than burst and rate allow.
func TestNothingIsSpentTwice(t *testing.T) {
	first := uint64(time.Now().UnixNano())
	for seed := first; seed < first+2; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 0))
			w := newWorld(t, seed, leasedSet(200+rng.Int64N(20_000), 100+rng.Int64N(5000)))
			var peers []*peer
			for range 200 {
				p := w.newPeer()
				p.clockRate += rng.Int64N(20_001) - 10_000 // up to 1% off
				p.offset += rng.Int64N(1e15)
				p.delay = 1 + rng.Int64N(20_000_000)
				p.lossy = rng.IntN(3) == 0
				peers = append(peers, p)
				pause := 1 + rng.Int64N(second/2)
				var work func()
				work = func() {
					if p.dead || w.now > 8*second {
						return
					}
					for range 1 + rng.IntN(5) {
						p.take(1 + rng.Int64N(4))
					}
					switch rng.IntN(300) {
					case 0:
						p.dead = true
						return
					case 1:
						p.partitioned = true
						w.after(rng.Int64N(5*second), func() { p.partitioned = false })
					case 2: // idle for a while
						w.after(3*second, work)
						return
					}
					w.after(rng.Int64N(2*pause), work)
				}
				w.after(rng.Int64N(second), work)
			}
			w.run(8 * second)
			for _, p := range peers {
				if !p.dead {
					p.partitioned, p.lossy = false, false
					p.table.Close(p.now())
				}
			}
			w.run(16 * second)
			w.store.advance(w.now)
			w.store.checkBalance()
			if w.store.outstanding != 0 {
				t.Errorf("%d tokens are still outstanding at the end", w.store.outstanding)
			}
			if w.meter.excess > 0 {
				t.Errorf("%d tokens more than burst and rate allow", w.meter.excess)
			}
			if w.meter.total == 0 || w.store.returned == 0 || w.store.expired == 0 {
				t.Errorf("admitted %d, returned %d, expired %d: some cases did not happen", w.meter.total, w.store.returned, w.store.expired)
			}
			t.Logf("admitted %d of %d; leases: charged %d, spent %d, returned %d, expired %d", w.meter.total,
				w.store.burst+w.store.rate*8, w.store.charged, w.store.spent, w.store.returned, w.store.expired)
		})
	}
}

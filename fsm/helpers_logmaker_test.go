package fsm

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// logMaker makes random logs with all kinds of entries and operations, edits of policies,
// request ids, sessions, atomic batches, jumps of time, changes of slots, and invalid limits.
type logMaker struct {
	*rand.Rand
	now        uint64
	revision   uint64
	sets       []*policy.Set
	keys       int
	large      bool // numbers near their bounds
	format3    bool // billing, blocks, actions and shadow limits
	format4    bool // with format3: meters, receipts, late reports, unblocks and purges
	noAccounts bool // no keep, meters or receipts, because the oracle believes those policies
	format5    bool // with format4: recalls, skips, and a key's billing day often moves, also by a plan
	format8    bool // with format5: first-use windows, and syncs with costs
	format9    bool // with format8: named keys
	lateDays   bool // with format5: billing days often move to one of the last days
	seqs       [4]uint64
	w          EntryWriter

	wallOffset int64         // time of day minus now
	sent       []*wire.Batch // in the last entry
	refunds    []wire.Op     // for takes that got a receipt; see noteReplies
	holds      []wire.HoldID // that were asked for lately

	uniqueRevisions bool // as in a real catalog, a revision has only one list of limits
}

// pooledSet is the policy that has a pool.
const pooledSet = 2

// permitSet is the policy that usually has a concurrency limit.
const permitSet = 3

func newLogMaker(seed uint64, keys int) *logMaker {
	l := &logMaker{Rand: rand.New(rand.NewPCG(seed, 0)), keys: keys, revision: 1, format3: true, format4: true}
	for i := range 4 {
		l.sets = append(l.sets, testSet(fmt.Sprint("p", i), 1, 10, second, 5, 100, 60*second, 20))
	}
	l.sets[pooledSet] = withPool(l.sets[pooledSet], 15, second, 25)
	l.sets[permitSet] = withConcurrency(l.sets[permitSet], 3)
	return l
}

func (l *logMaker) extended() bool { return l.format3 && l.format4 }

func (l *logMaker) entry() []byte {
	l.sent = nil
	l.now += uint64(l.Int64N(200_000_000))
	if l.large && l.IntN(4) == 0 {
		l.now += uint64(l.Int64N(maxPer / 100))
	}
	switch l.IntN(40) {
	case 0:
		l.now += uint64(l.Int64N(400 * second))
		if l.format3 && l.IntN(10) == 0 { // blocks stop escalating after a day
			l.now += uint64(day - l.Int64N(400*second))
		}
	case 1:
		if l.now > second {
			return EncodeTick(l.now - second) // a timestamp that goes back
		}
	case 2:
		return EncodeTick(l.now)
	case 6:
		return EncodeMemoryLimit(l.now, l.Int64N(4)*500)
	case 3:
		l.editPolicy()
	case 5:
		l.wallOffset = zoneRulesFrom.UnixNano() + l.Int64N(100*second)
		return EncodeClock(l.now, l.wall())
	case 7:
		if l.extended() && l.IntN(4) == 0 {
			return EncodePurge(l.now, l.sets[l.IntN(len(l.sets))].Policy, l.revision-min(l.revision, l.Uint64N(4)))
		}
	case 9:
		if l.extended() && l.IntN(4) == 0 {
			l.wallOffset += l.Int64N(second)
			return EncodeGap(l.now, l.wall())
		}
	case 8:
		if l.extended() { // so that limits often come and go
			l.editPolicy()
		}
	case 10, 11:
		if l.format5 {
			l.moveBillingDay()
		}
	case 4:
		from := uint16(l.IntN(api.Slots))
		return EncodeSlots(l.now, l.Uint64N(9), []api.SlotRange{
			{From: 0, To: from, Shard: testShard},
			{From: min(from+100, api.Slots-1), To: api.Slots - 1, Shard: testShard},
		})
	}
	l.w.Reset()
	for range 1 + l.IntN(3) {
		b, sets := l.batch()
		l.w.Add(b, sets)
		l.sent = append(l.sent, b)
	}
	return l.w.Seal(l.now)
}

// wall returns the time of day.
func (l *logMaker) wall() int64 { return int64(l.now) + l.wallOffset }

// noteReplies collects the receipts in the replies to the last entry. Without it, refunds have only receipts like those
// that a process makes for a take from memory.
func (l *logMaker) noteReplies(replies [][]byte) {
	for i, b := range l.sent {
		results, _ := decodeReply(replies[i])
		for k, op := range b.All() {
			if k < len(results) && results[k].Receipt != "" {
				l.refunds = append(l.refunds[max(0, len(l.refunds)-20):], wire.Op{
					Kind: wire.Refund, PolicyIndex: op.PolicyIndex, Key: op.Key, Cost: op.Cost, Costs: op.Costs,
					Receipt: wire.Receipt(strings.Clone(string(results[k].Receipt))),
				})
			}
		}
	}
}

// editPolicy gives one policy random new limits, sometimes with a stale revision.
func (l *logMaker) editPolicy() {
	l.revision++
	i := l.IntN(len(l.sets))
	if l.format3 && l.IntN(3) == 0 {
		l.sets[i] = l.withOneEdit(l.sets[i])
		return
	}
	numbers := l.limit()
	if l.IntN(2) == 0 {
		numbers = append(numbers, l.limit()...)
	}
	if l.IntN(10) == 0 {
		numbers[2] = maxBurst + 1 // out of bounds
	}
	age := uint64(l.IntN(3))
	revision := l.revision - age
	if l.uniqueRevisions {
		revision = 3*revision + age
	}
	info, old := testSet(l.sets[i].Policy, revision, numbers...).LimitSet, l.sets[i].Limits
	info.Enforcement = wire.Enforcement(max(0, l.IntN(8)-5))
	if l.IntN(4) == 0 {
		info.MaxKeys = 1 + l.Int64N(3)
	}
	if l.IntN(4) == 0 {
		info.Mode, info.LeaseTTLMS = wire.ModeLeased, 1+l.Int64N(2000)
	}
	for k := range info.Limits {
		n := &info.Limits[k]
		n.Algorithm = wire.Algorithm(l.IntN(3))
		if l.format8 && l.IntN(3) == 0 {
			n.Algorithm = wire.FirstUseWindow
		}
		if k < len(old) && old[k].PerNS != 0 && l.IntN(2) == 0 { // most real edits change only the amounts
			n.Algorithm, n.PerNS = old[k].Algorithm, old[k].PerNS
		}
		if n.Algorithm != wire.TokenBucket && n.Burst <= maxBurst {
			n.Burst = n.Rate
		}
		n.WarnAt = uint8(l.IntN(3) * 25)
		if n.Algorithm == wire.FixedWindow && l.IntN(3) == 0 {
			n.PerNS, info.Zone = 0, []api.ZoneShift{{0, 3600}, {1_000_000, 7200}}
		}
		if n.Algorithm == wire.FixedWindow && l.format3 {
			n.Keep = l.keep([]int64{0, 1, 3, api.MaxKeep}[l.IntN(4)])
			if n.PerNS == 0 && l.IntN(2) == 0 {
				n.StartsOn = uint8(1 + l.IntN(31))
			}
		}
	}
	l.sets[i] = policy.NewSet(info)
	if (l.IntN(4) == 0) != (i == permitSet) {
		l.sets[i] = withConcurrency(l.sets[i], 1+l.Int64N(5))
	}
	if i == pooledSet {
		l.sets[i] = withPool(l.sets[i], l.limit()...)
	}
	if l.format3 {
		l.sets[i] = l.withCallerRules(l.sets[i])
	}
	if l.extended() && numbers[2] <= maxBurst && l.IntN(3) == 0 && !l.noAccounts {
		l.sets[i] = l.withMeter(l.sets[i])
	}
}

// moveBillingDay gives a policy a month that starts on another day, often today. Or it lets some days pass.
func (l *logMaker) moveBillingDay() {
	if l.IntN(4) == 0 {
		l.now += uint64(l.Int64N(12 * day))
		return
	}
	l.revision++
	i := l.IntN(2)
	info := l.sets[i].Clone()
	info.Revision, info.HasPlansDay, info.Meters = l.revision, l.IntN(2) == 0, nil
	if l.uniqueRevisions {
		info.Revision *= 3
	}
	n := &info.Limits[0]
	n.Algorithm, n.PerNS, n.Burst = wire.FixedWindow, 0, n.Rate
	n.StartsOn = uint8([]int{time.Unix(0, l.wall()).UTC().Day(), 1 + l.IntN(31)}[l.IntN(2)])
	if l.lateDays && l.IntN(2) == 0 {
		n.StartsOn = uint8(time.Unix(0, l.wall()).UTC().AddDate(0, 0, -1-l.IntN(4)).Day())
	}
	l.sets[i] = policy.NewSet(*info)
}

// keep returns the keep of a limit, unless the log has none.
func (l *logMaker) keep(windows int64) int64 {
	if l.noAccounts {
		return 0
	}
	return windows
}

// withMeter gives a set a meter, like the one that an override inherits from its policy.
func (l *logMaker) withMeter(s *policy.Set) *policy.Set {
	info := s.Clone()
	m := wire.Meter{Name: "inherited", PerNS: l.Int64N(4) * second, Keep: 1 + l.Int64N(3), Limit: 10}
	if first := info.Limits[0]; first.Keep == 0 && l.IntN(2) == 0 {
		m.Follows = first.Name
	}
	info.Meters = append(info.OwnMeters(), m)
	return policy.NewSet(*info)
}

// withOneEdit returns the next revision of a set, in which at most one field of one limit differs.
func (l *logMaker) withOneEdit(s *policy.Set) *policy.Set {
	info := s.Clone()
	if info.Revision = l.revision; l.uniqueRevisions {
		info.Revision *= 3
	}
	switch n, field := &info.Limits[l.IntN(len(info.Limits))], l.IntN(4); {
	case field == 0:
		n.Unit = []string{"", "calls"}[l.IntN(2)]
	case n.Algorithm != wire.FixedWindow:
	case field == 1 && n.PerNS == 0:
		n.StartsOn = uint8(l.IntN(3))
	default:
		n.Keep = l.keep(l.Int64N(4))
	}
	return policy.NewSet(*info)
}

// withCallerRules may give a set block_for, an action and shadow limits.
func (l *logMaker) withCallerRules(s *policy.Set) *policy.Set {
	info := s.Clone()
	for range max(0, l.IntN(6)-2) {
		info.BlockForMS = append(info.BlockForMS, 1+l.Int64N([]int64{300, 3000, 300_000}[l.IntN(3)]))
	}
	switch l.IntN(16) {
	case 0:
		info.Action, info.Enforcement = wire.Allow, wire.EnforceOff
	case 1, 2:
		info.Action, info.KeepsLimits = wire.Deny, l.format5 && l.IntN(2) == 0
	}
	info.IsNamed = l.format9 && l.IntN(3) == 0
	enforced := l.IntN(len(info.Limits))
	for i := range info.Limits {
		info.Limits[i].Shadow = i != enforced && info.Limits[i].Algorithm != wire.Concurrency && l.IntN(2) == 0
	}
	return policy.NewSet(*info)
}

// limit returns a random rate, per and burst.
func (l *logMaker) limit() []int64 {
	if l.large {
		return []int64{l.edge(maxRate), max(minPer, l.edge(maxPer)), l.edge(maxBurst)}
	}
	if l.IntN(4) == 0 { // a sliding window must merge its takes
		return []int64{l.Int64N(60) + 20, l.Int64N(20*second) + minPer, l.Int64N(60) + 1}
	}
	return []int64{l.Int64N(20) + 1, l.Int64N(5*second) + minPer, l.Int64N(30) + 1}
}

// edge returns a random number from 1 to most. Usually it is near most, and sometimes near a power
// of two.
func (l *logMaker) edge(most int64) int64 {
	switch l.IntN(6) {
	case 0:
		return most - l.Int64N(3)
	case 1:
		return min(most, 1<<l.IntN(54)+l.Int64N(2))
	}
	return most - l.Int64N(most/2)
}

// cost returns the random cost of an operation.
func (l *logMaker) cost() int64 {
	if l.large {
		return max(1, l.edge(maxBurst)>>l.IntN(4))
	}
	return 1 + l.Int64N(4)
}

// withConcurrency adds a concurrency limit to a set. At another revision, the same name may belong to a different
// kind of limit.
func withConcurrency(s *policy.Set, permits int64) *policy.Set {
	info := s.LimitSet
	name := []string{"", "b", "permits"}[min(len(info.Limits), 2)]
	info.Limits = append(slices.Clip(info.Limits), wire.Limit{Name: name, Algorithm: wire.Concurrency, Burst: permits})
	return policy.NewSet(info)
}

// withPool adds a pool with the rate, per and burst in numbers.
func withPool(s *policy.Set, numbers ...int64) *policy.Set {
	info := s.LimitSet
	info.PoolLimits = 1
	pool := wire.Limit{Name: "pool", Rate: numbers[0], PerNS: numbers[1], Burst: numbers[2]}
	info.Limits = append(slices.Clip(info.Limits), pool)
	return policy.NewSet(info)
}

func (l *logMaker) batch() (*wire.Batch, []*policy.Set) {
	b := &wire.Batch{Atomic: l.IntN(5) == 0, CallerID: l.Uint64N(4)}
	b.Recall = l.format5 && l.IntN(10) == 0
	if l.IntN(4) == 0 {
		i := l.IntN(len(l.seqs))
		if l.IntN(3) > 0 {
			l.seqs[i]++
		}
		seq := max(1, l.seqs[i])
		b.Session = wire.Session{ID: [16]byte{byte(i)}, Seq: seq, Acked: l.Uint64N(seq)}
	}
	for range 1 + l.IntN(6) {
		op := l.op(b.Atomic)
		if l.extended() {
			l.extend(&op)
		}
		op.Skipped = l.format5 && !b.Atomic && l.IntN(30) == 0
		b.Add(op)
	}
	return b, l.sets
}

// op returns a random operation. An atomic batch gets only takes.
func (l *logMaker) op(atomic bool) wire.Op {
	op := wire.Op{Kind: wire.Take, PolicyIndex: l.IntN(len(l.sets)), Key: fmt.Sprint("key", l.IntN(l.keys))}
	if !atomic {
		kinds := []wire.Kind{
			wire.Take, wire.Take, wire.Take, wire.Peek, wire.Refund, wire.Reset,
			wire.Reserve, wire.CommitHold, wire.CancelReservation,
			wire.Acquire, wire.RenewPermit, wire.ReleasePermit, wire.Lease, wire.Lease, wire.Sync,
		}
		op.Kind = kinds[l.IntN(len(kinds))]
	}
	if op.Kind >= wire.Reserve && op.Kind != wire.Sync {
		slot := l.sets[op.PolicyIndex].Slot(op.Key)
		op.Hold = &wire.HoldArgs{
			ID:             wire.NewHoldID(op.Key, [14]byte{byte(l.IntN(20))}).WithSlot(slot),
			CancelOnExpiry: op.Kind == wire.Reserve && l.IntN(2) == 0,
			NoPermit:       op.Kind == wire.Reserve && l.IntN(10) == 0,
		}
		if op.Kind.MakesHold() || op.Kind == wire.RenewPermit {
			op.Hold.TTLMS = 1 + l.Int64N(3000)
		}
	}
	if op.Kind.ActsOnHold() {
		op.PolicyIndex, op.Key = 0, ""
	}
	if op.Kind == wire.CommitHold {
		op.Cost = l.cost() * l.Int64N(3)
	}
	if op.Kind.MovesTokensOfKey() {
		op.Cost = l.cost()
		if op.Kind == wire.Lease {
			op.Hold.Need = 1 + l.Int64N(op.Cost)
			return op
		}
		if op.Kind == wire.Take && l.IntN(3) == 0 {
			op.MaxWaitMS = 1 + l.Int64N(20_000)
		}
		if l.IntN(3) == 0 {
			id := l.IntN(300)
			if op.RequestID = fmt.Sprint("id", id); id%3 == 0 {
				op.RequestID = api.DisposableID + op.RequestID
			}
		}
	}
	if !atomic && l.IntN(2) == 0 {
		l.addOptions(&op)
	}
	if op.Kind == wire.Peek && l.format3 {
		l.addBilling(&op)
	}
	return op
}

// extend usually adds what format 4 has for an operation. Otherwise, it stays like that of a released client.
func (l *logMaker) extend(op *wire.Op) {
	switch {
	case op.Kind.MakesHold():
		l.holds = append(l.holds[max(0, len(l.holds)-10):], op.Hold.ID)
	case op.Kind.ActsOnHold() && len(l.holds) > 0 && l.IntN(2) == 0: // it is often alive, or has just expired
		op.Hold.ID = l.holds[l.IntN(len(l.holds))]
	}
	if l.IntN(4) == 0 {
		return
	}
	earlier := max(1, l.wall()-l.Int64N(3*second)*l.Int64N(2))
	switch op.Kind {
	case wire.Take:
		op.WantsReceipt, op.Rejects = true, l.IntN(4) == 0
	case wire.Lease:
		op.WantsReceipt = true
	case wire.Sync:
		op.WantsReceipt, op.SpentAt = true, earlier+l.Int64N(2)*l.Int64N(second)
		op.SpentOverNS = op.SpentAt - earlier
		if limits := l.sets[op.PolicyIndex].Limits; l.format8 && len(limits) > 0 && l.IntN(2) == 0 {
			op.Costs = wire.NewCosts(map[string]int64{limits[l.IntN(len(limits))].Name: l.Int64N(4), "gone": 1})
		}
	case wire.Reset:
		if op.KeepUsage = l.IntN(2) == 0; !op.KeepUsage {
			op.Kind = wire.Unblock
		}
	case wire.SetUsed:
		if meters := l.sets[op.PolicyIndex].Meters; meters != nil {
			op.Costs = wire.NewCosts(map[string]int64{meters[l.IntN(len(meters))].Name: l.cost()})
		}
	case wire.Refund:
		if !l.noAccounts {
			l.addReceipt(op, earlier)
		}
	}
}

// addReceipt gives a refund the receipt of an earlier take, which may be for another key or cost.
func (l *logMaker) addReceipt(op *wire.Op, earlier int64) {
	if len(l.refunds) == 0 || l.IntN(4) == 0 {
		charge := wire.Charge{Source: wire.FromSoft, Charged: true, Recorded: true, At: earlier, Cost: l.cost()}
		op.Receipt = charge.Receipt(l.sets[op.PolicyIndex].Policy, op.Key)
		return
	}
	refund := l.refunds[l.IntN(len(l.refunds))]
	switch l.IntN(8) {
	case 0:
		op.Receipt = refund.Receipt
	case 1, 2:
		op.PolicyIndex, op.Key, op.Receipt = refund.PolicyIndex, refund.Key, refund.Receipt
	default:
		*op = refund
	}
}

// addBilling makes a peek ask for the used tokens, or turns it into an import.
func (l *logMaker) addBilling(op *wire.Op) {
	if l.IntN(3) > 0 {
		op.WantsUsed = l.IntN(4) > 0
		return
	}
	limits := l.sets[op.PolicyIndex].Limits
	used := min(api.MaxCost, l.cost()*l.Int64N(10))
	op.Kind, op.Costs = wire.SetUsed, wire.NewCosts(map[string]int64{limits[l.IntN(len(limits))].Name: used})
}

// addOptions adds costs per limit or overdrawing, or turns a renewal into an extension.
func (l *logMaker) addOptions(op *wire.Op) {
	switch op.Kind {
	case wire.RenewPermit:
		op.Kind = wire.RenewReservation
	case wire.Take, wire.Refund, wire.Reserve, wire.Acquire, wire.CommitHold:
		costs := map[string]int64{}
		for _, limit := range l.sets[op.PolicyIndex].Limits {
			if l.IntN(3) > 0 {
				costs[limit.Name] = min(api.MaxCost, l.cost()*l.Int64N(3))
			}
		}
		op.Costs = wire.NewCosts(costs)
		if op.Kind == wire.CommitHold && l.IntN(10) > 0 { // a commit with both is invalid
			op.Cost = 0
		}
		op.Overdraw = op.Kind == wire.Take && op.MaxWaitMS == 0 && l.IntN(2) == 0
	}
}

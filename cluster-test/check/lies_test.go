package check

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
)

// liar adds an error to a correct input.
type liar struct {
	*Input
	rnd     *rand.Rand
	skipped bool // the input has no opportunity for the error
}

// op returns a random operation for which where returns true. If there is none, it sets skipped and returns a dummy.
func (l *liar) op(where func(*Op) bool) *Op {
	var at []int
	for i := range l.History.Ops {
		if where(&l.History.Ops[i]) {
			at = append(at, i)
		}
	}
	if len(at) == 0 {
		l.skipped = true
		id := make([]byte, 16)
		return &Op{Hold: id, Answer: &Answer{Hold: id, Commit: &api.Commit{}, Limits: make([]api.LimitState, 2)}}
	}
	op := &l.History.Ops[at[l.rnd.IntN(len(at))]]
	if op.Answer != nil {
		a := *op.Answer
		a.Limits = slices.Clone(a.Limits)
		if a.Commit != nil {
			c := *a.Commit
			a.Commit = &c
		}
		op.Answer = &a
	}
	return op
}

func decidedOp(op *Op) bool {
	return op.placed() && !op.Stale && !op.Answer.Duplicate && op.Atomic == 0
}

func allowedTake(op *Op) bool { return decidedOp(op) && op.Kind == Take && op.Answer.Allowed }

// Each history is correct except for one error.
func TestWrongHistoriesAreFound(t *testing.T) {
	var truths []Input
	for seed := range uint64(24) {
		truths = append(truths, newWorld(t, 1000+seed, defaultSetup(2)).run(700).input())
	}
	var holds []Input // correct inputs with reservations and permits
	for seed := range uint64(24) {
		holds = append(holds, newWorld(t, 7000+seed, holdsSetup()).run(700).input())
	}
	held := func(kind OpKind) func(*Op) bool {
		return func(op *Op) bool { return op.placed() && op.Kind == kind && !op.Answer.Duplicate }
	}
	made := func(kind OpKind) func(*Op) bool {
		return func(op *Op) bool { return held(kind)(op) && op.Answer.Allowed }
	}
	for _, lie := range []struct {
		name string
		want Kind
		tell func(*liar)
	}{
		{"holds: a reservation has another id", WrongAnswer, func(l *liar) {
			a, b := l.op(made(Reserve)), l.op(made(Reserve))
			a.Answer.Hold = b.Answer.Hold
			l.skipped = l.skipped || a == b
		}},
		{"holds: nobody asked for a reservation", Unasked, func(l *liar) {
			op := l.op(func(op *Op) bool { return made(Reserve)(op) && op.RequestID == "" && !l.unknownLike(op) })
			id := op.Answer.Hold
			l.History.Ops = slices.DeleteFunc(l.History.Ops, func(o Op) bool {
				return o.Kind == Reserve && (slices.Equal(o.Hold, id) || o.Answer != nil && slices.Equal(o.Answer.Hold, id))
			})
		}},
		{"holds: a permit has another TTL", OtherPlace, func(l *liar) {
			l.op(made(Acquire)).TTLMS = 77
		}},
		{"holds: a commit returns one token too many", WrongAnswer, func(l *liar) {
			l.op(held(Commit)).Answer.Given++
		}},
		{"holds: a cancel is reported as a commit", OtherPlace, func(l *liar) {
			l.op(held(Cancel)).Kind = Commit
		}},
		{"holds: a repeated commit is reported as the first", OtherPlace, func(l *liar) {
			op := l.op(func(op *Op) bool { return op.placed() && op.Kind == Commit && op.Answer.Duplicate })
			op.Answer.Duplicate = false
		}},
		{"holds: an applied commit is reported as not applied", NotAppliedWas, func(l *liar) {
			op := l.op(held(Commit))
			if slices.ContainsFunc(l.History.Ops, func(o Op) bool {
				return o.Kind == Commit && slices.Equal(o.Hold, op.Hold) && o.Outcome != NotApplied && o.Call != op.Call
			}) {
				l.skipped = true
			}
			op.Outcome, op.Answer = NotApplied, nil
		}},
		{"holds: a release names an unknown permit", OtherPlace, func(l *liar) {
			op := l.op(held(Release))
			op.Hold = slices.Clone(op.Hold)
			op.Hold[15] ^= 1
		}},
		{"holds: a renewal is in no log", LostCharge, func(l *liar) {
			l.op(held(Renew)).Answer.Commit.Index = 1 << 40
		}},
		{"holds: a release without a place is in no log", LostCharge, func(l *liar) {
			op := l.op(held(Release))
			op.Hold = slices.Clone(op.Hold)
			op.Hold[15] ^= 1
			op.Answer.Commit = nil
		}},
		{"holds: there are more permits than slots, seen without logs", OverAdmitted, func(l *liar) {
			l.Replicas = nil
			op := l.op(made(Acquire))
			for i := range byte(4) { // of three
				id := slices.Clone(op.Answer.Hold)
				id[14] ^= i + 1
				a, c := *op.Answer, *op.Answer.Commit
				c.Index += uint64(i) + 1
				a.Hold, a.Commit = id, &c
				more := *op
				more.Hold, more.Answer = nil, &a
				more.TTLMS = 30_000
				l.History.Ops = append(l.History.Ops, more)
			}
		}},
		{"an answer has the place of another operation", OtherPlace, func(l *liar) {
			a, b := l.op(allowedTake), l.op(allowedTake)
			if a == b || a.Key == b.Key && a.Cost == b.Cost && a.Policy == b.Policy {
				l.skipped = true
			}
			a.Answer = b.Answer
		}},
		{"two takes have the same place", OnePlaceTwice, func(l *liar) {
			a := l.op(allowedTake)
			b := *a
			l.History.Ops = append(l.History.Ops, b)
		}},
		{"a charge is lost", LostCharge, func(l *liar) {
			l.op(allowedTake).Answer.Commit.Index = 1 << 40
		}},
		{"a stale peek is reported as a linearizable one", OtherPlace, func(l *liar) {
			op := l.op(func(op *Op) bool { return decidedOp(op) && op.Kind == Peek })
			was := l.op(func(o *Op) bool { return allowedTake(o) && o.Key == op.Key && o.Return < op.Call })
			op.Answer.Commit = was.Answer.Commit
		}},
		{"cluster time goes back", TimeWentBack, func(l *liar) {
			op := l.op(func(op *Op) bool { return decidedOp(op) && op.Call > 3e9 })
			op.Answer.Commit.TimeNS = 1
		}},
		{"cluster time runs ahead", TimeRanAhead, func(l *liar) {
			op := l.op(func(op *Op) bool { return decidedOp(op) && op.Call > 3e9 })
			op.Answer.Commit.TimeNS += 3600e9
		}},
		{"the log is not in the order of real time", OrderInverted, func(l *liar) {
			op := l.op(func(op *Op) bool { return decidedOp(op) && op.Call > 5e9 })
			op.Call, op.Return = 1, 2
		}},
		{"a caller is rejected because of others", Starved, func(l *liar) {
			op := l.op(func(op *Op) bool { return op.Outcome == NotApplied })
			op.Code = api.TooManyRequests
		}},
		{"an applied take is reported as not applied", NotAppliedWas, func(l *liar) {
			op := l.op(func(op *Op) bool { return allowedTake(op) && op.RequestID == "" && !l.unknownLike(op) })
			op.Outcome, op.Answer = NotApplied, nil
		}},
		{"nobody asked for a charge", Unasked, func(l *liar) {
			op := l.op(func(op *Op) bool { return allowedTake(op) && op.RequestID == "" && !l.unknownLike(op) })
			op.Outcome, op.Answer, op.Key = Unknown, nil, "another key"
		}},
		{"there are two charges for one unknown take", Unasked, func(l *liar) {
			a := l.op(func(op *Op) bool { return allowedTake(op) && op.RequestID == "" && !l.unknownLike(op) })
			n := 0
			for i := range l.History.Ops {
				if o := &l.History.Ops[i]; o.Atomic == 0 && o.Kind == a.Kind && o.Key == a.Key &&
					o.Policy == a.Policy && o.Cost == a.Cost && o.RequestID == "" && decidedOp(o) {
					n++
					if o != a {
						o.Outcome, o.Answer, o.Key = Unknown, nil, "another key"
					}
				}
			}
			a.Outcome, a.Answer, a.Call, a.Return = Unknown, nil, 0, Forever
			l.skipped = l.skipped || n < 2
		}},
		{"a reset is in no log", LostReset, func(l *liar) {
			op := l.op(func(op *Op) bool { return op.Kind == Reset && op.Outcome == Done })
			op.Key = "another key"
		}},
		{"retry_after_ms is 1 ms too short", WrongAnswer, func(l *liar) {
			op := l.op(func(op *Op) bool {
				return decidedOp(op) && op.Kind == Take && !op.Answer.Allowed && op.Answer.Limits == nil
			})
			op.Answer.RetryAfterMS--
		}},
		{"the answer has the values of the wrong limit", WrongAnswer, func(l *liar) {
			op := l.op(func(op *Op) bool {
				return decidedOp(op) && len(op.Answer.Limits) == 2 && op.Answer.Limits[0].Remaining != op.Answer.Limits[1].Remaining
			})
			other := 0
			if op.Answer.Limits[0].Remaining == op.Answer.Remaining {
				other = 1
			}
			op.Answer.bind(other)
		}},
		{"a refund exceeds the burst", WrongAnswer, func(l *liar) {
			op := l.op(func(op *Op) bool { return decidedOp(op) && op.Kind == Refund })
			op.Answer.Remaining = op.Answer.Limit + 1
		}},
		{"a refund returns more than fits", WrongAnswer, func(l *liar) {
			op := l.op(func(op *Op) bool { return decidedOp(op) && op.Kind == Refund })
			op.Answer.Refunded++
		}},
		{"the answer has another revision", WrongAnswer, func(l *liar) {
			l.op(decidedOp).Answer.Revision++
		}},
		{"a duplicate is reported as a first decision", DoubleCharge, func(l *liar) {
			op := l.op(func(op *Op) bool { return op.placed() && op.Answer.Duplicate && op.Atomic == 0 && op.RequestID != "" })
			// It names its own place instead of the first one.
			for _, e := range l.Replicas[0].Entries {
				d, err := decode(e.Data, map[string]*limitSet{})
				if err != nil || e.Group != op.Answer.Commit.Shard {
					continue
				}
				offset := uint32(0)
				for _, g := range d.groups {
					for _, o := range g.ops {
						if o.requestID == op.RequestID && e.Index > op.Answer.Commit.Index {
							op.Answer.Duplicate = false
							op.Answer.Commit.Index, op.Answer.Commit.Offset = e.Index, offset
							op.Answer.Commit.TimeNS = d.stamp
							return
						}
						offset++
					}
				}
			}
			l.skipped = true
		}},
		{"an atomic batch is split", OtherPlace, func(l *liar) {
			op := l.op(func(op *Op) bool { return op.Atomic != 0 && op.placed() && !op.Answer.Duplicate })
			op.Atomic = 1 << 40
		}},
		{"the revision of a policy never existed", UnknownLimits, func(l *liar) {
			for _, rep := range l.Replicas {
				rep.Entries = slices.DeleteFunc(slices.Clone(rep.Entries), func(e Entry) bool { return e.Group == 0 && e.Index > 6 })
			}
			l.History.Edits = nil
		}},
		{"an edit is in no log", LostEdit, func(l *liar) {
			for i := range l.History.Edits {
				if e := &l.History.Edits[i]; e.Policy != nil {
					p := *e.Policy
					p.Revision = 1 << 40
					e.Policy = &p
					return
				}
			}
			l.skipped = true
		}},
		{"edits are not in the order of real time", EditsInverted, func(l *liar) {
			var last *Edit
			for i := range l.History.Edits {
				e := &l.History.Edits[i]
				if e.Policy == nil || e.Name != "api" {
					continue
				}
				if last != nil && last.Policy.Revision != e.Policy.Revision {
					last.Policy, e.Policy = e.Policy, last.Policy
					return
				}
				last = e
			}
			l.skipped = true
		}},
		{"replicas have different entries", ReplicasDiffer, func(l *liar) {
			e := &l.Replicas[1].Entries[l.rnd.IntN(len(l.Replicas[1].Entries))]
			e.Data = slices.Clone(e.Data)
			e.Data[l.rnd.IntN(len(e.Data))] ^= 1
		}},
		{"replicas have different terms", ReplicasDiffer, func(l *liar) {
			l.Replicas[1].Entries[l.rnd.IntN(len(l.Replicas[1].Entries))].Term += 7
		}},
		{"a process applies an index twice", IndexesGoBack, func(l *liar) {
			for i := range l.Replicas[2].Entries {
				l.Replicas[2].Entries[i].Run = 1
			}
			l.Replicas[2].Entries = append(l.Replicas[2].Entries, l.Replicas[2].Entries[3])
		}},
		{"an entry is damaged on all replicas", BadEntry, func(l *liar) {
			for _, rep := range l.Replicas {
				for i := range rep.Entries {
					if e := &rep.Entries[i]; e.Group == 1 && e.Index == 9 {
						e.Data = slices.Clone(e.Data)
						e.Data[len(e.Data)-1] ^= 1
					}
				}
			}
		}},
	} {
		t.Run(lie.name, func(t *testing.T) {
			told := 0
			inputs := truths
			if strings.HasPrefix(lie.name, "holds: ") {
				inputs = holds
			}
			for seed, in := range inputs {
				if told == 6 {
					break
				}
				l := &liar{Input: copyInput(in), rnd: rand.New(rand.NewPCG(uint64(seed), 2))}
				lie.tell(l)
				if l.skipped {
					continue
				}
				told++
				if r := Check(*l.Input); r.ByKind[lie.want] == 0 {
					t.Errorf("seed %d: got %v, want %s", seed, r.Err(), lie.want)
				}
			}
			if told < 4 {
				t.Errorf("only %d histories had an opportunity for this error", told)
			}
		})
	}
}

// unknownLike reports whether an operation with an unknown outcome could explain op's charge.
func (l *liar) unknownLike(op *Op) bool {
	return slices.ContainsFunc(l.History.Ops, func(o Op) bool {
		return o.Outcome == Unknown && o.Key == op.Key && o.Policy == op.Policy && o.Kind == op.Kind && o.Cost == op.Cost ||
			o.Outcome == NotApplied && o.Code == api.CostExceedsBurst && o.Key == op.Key && o.Cost == op.Cost
	})
}

func copyInput(in Input) *Input {
	h := &History{Ops: slices.Clone(in.History.Ops), Edits: slices.Clone(in.History.Edits)}
	c := in
	c.History, c.Replicas = h, nil
	for _, rep := range in.Replicas {
		c.Replicas = append(c.Replicas, &Replica{Node: rep.Node, Entries: slices.Clone(rep.Entries)})
	}
	return &c
}

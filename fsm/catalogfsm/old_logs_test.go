package catalogfsm

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

const oldPolicy = `
limits:
  - {name: s, rate: 10, per: 1s}
  - {name: m, algorithm: fixed_window, rate: 50, per: month, keep: 3, starts_on: 3}
anonymous: {limits: [{name: s, rate: 2, per: 1s}]}
plans: {free: [], pro: [{name: m, rate: 500, overage: true}], big: [{name: s, rate: 100}]}
`

var (
	oldTargets = []api.OverrideID{
		{Key: "*"}, {Key: "a*"}, {Key: "ab*"}, {Key: "ab"}, {Key: "10.1.1.1"},
		{Network: "10.0.0.0/8"}, {Network: "10.1.0.0/16"},
	}
	oldKeys = []string{"z", "a", "ab", "abc", "10.1.1.1", "10.1.1.2", "10.2.0.1"}
)

// oldLog writes random entries that need only format 10.
type oldLog struct {
	*rand.Rand
	t   *testing.T
	m   *Machine
	now time.Duration
}

func newOldLog(t *testing.T, seed uint64) *oldLog {
	l := &oldLog{Rand: rand.New(rand.NewPCG(seed, 0)), t: t, m: New()}
	doc, errs := policydoc.Parse([]byte(oldPolicy), "p")
	if len(errs) > 0 {
		t.Fatal(policydoc.Problem(errs))
	}
	l.apply(Command{Init: &Init{ClusterID: "c", SlotMap: api.EvenSlotMap(1), Format: 10, Secret: make([]byte, 16)}})
	l.apply(Command{PutPolicy: &PutPolicy{Policy: doc}})
	return l
}

func (l *oldLog) wall() int64 {
	return time.Date(2026, 5, 1, 0, 0, 0, 0, time.UTC).Add(l.now).UnixNano()
}

func (l *oldLog) apply(cmd Command) {
	applyNext(l.t, l.m, uint64(l.now), cmd.WithClock(l.m.View(), Clock{Wall: l.wall()}))
}

func oneOf[T any](l *oldLog, choices ...T) T { return choices[l.IntN(len(choices))] }

func (l *oldLog) step() {
	id := oneOf(l, oldTargets...)
	switch l.IntN(8) {
	case 0:
		l.now += time.Hour
		l.apply(Command{Expire: &Expire{}})
	case 1, 2:
		action := oneOf(l, "", api.ActionBan)
		l.apply(Command{DeleteOverride: &DeleteOverride{Policy: "p", Key: id.Key, Network: id.Network, Action: action}})
	default:
		l.apply(Command{PutOverride: &PutOverride{Policy: "p", Override: l.drawOverride(id)}})
	}
}

func (l *oldLog) drawOverride(id api.OverrideID) api.Override {
	o := api.Override{Key: id.Key, Network: id.Network, TTL: api.Duration(oneOf(l, 0, 0, time.Hour, 3*time.Hour))}
	o.FromFile = o.TTL == 0 && l.IntN(4) == 0
	if o.TTL != 0 && l.IntN(2) == 0 {
		o.Until = fmt.Sprint(l.wall() + int64(o.TTL))
	}
	day := oneOf[int64](l, 0, 0, 9, 17)
	switch l.IntN(3) {
	case 0:
		o.Action = oneOf(l, api.ActionAllow, api.ActionAllow, api.ActionDeny, api.ActionDeny, api.ActionBan)
	case 1:
		second := api.Limit{Name: "s", Algorithm: api.AlgorithmTokenBucket, Rate: 7, Per: 1e9, Burst: 70}
		month := api.Limit{Name: oneOf(l, "m", "own"), Algorithm: api.AlgorithmFixedWindow, Rate: 77, Per: api.Month}
		month.StartsOn = day
		o.Limits = oneOf(l, []api.Limit{second}, []api.Limit{month}, []api.Limit{second, month})
	default:
		o.Plan, o.StartsOn = oneOf(l, "free", "pro", "big"), day
		if o.TTL != 0 && l.IntN(2) == 0 {
			o.Then = &api.Override{Plan: oneOf(l, "free", "pro"), StartsOn: oneOf[int64](l, 0, 21)}
		}
	}
	return o
}

// sets returns the limits of all keys, also as anonymous callers.
func (l *oldLog) sets() (sets []wire.LimitSet) {
	for _, name := range []string{"p", api.Anonymous("p")} {
		set, _ := l.m.View().LimitSet(name)
		for _, key := range oldKeys {
			sets = append(sets, set.ForKey(key).LimitSet)
		}
	}
	return sets
}

// The digest was computed with version 0.16.0. Never change it, or the logs that it covers.
func TestRandomLogsOfFormat10MeanWhatTheyDid(t *testing.T) {
	digest := sha256.New()
	for seed := range uint64(60) {
		l := newOldLog(t, seed)
		for range 30 {
			l.step()
			for _, set := range l.sets() {
				digest.Write(wire.AppendLimitSet(nil, &set))
			}
		}
		digest.Write(takeSnapshot(t, restart(t, l.m)))
	}
	testutil.Equal(t, "the digest", fmt.Sprintf("%.8x", digest.Sum(nil)), "315fda742c0b28fc")
}

func TestFinalizingKeepsTheLimitsAndAccessOfEveryKey(t *testing.T) {
	first := testutil.Seed(t)
	for round := range testutil.SoakRounds(100, 5000) {
		kept, finalized := newOldLog(t, first+round), newOldLog(t, first+round)
		for range 5 + round%20 {
			kept.step()
			finalized.step()
		}
		finalized.apply(Command{SetFormat: &SetFormat{Format: 11, Secret: make([]byte, 16)}})
		for hour := range 4 { // until all temporary layers have ended
			finalized.m = restart(t, finalized.m)
			want := kept.sets()
			for i, got := range finalized.sets() {
				if meaningOf(got) != meaningOf(want[i]) {
					t.Fatalf("seed %d, hour %d: %s of %s has\n%s, want\n%s", first+round, hour,
						oldKeys[i%len(oldKeys)], got.Policy, meaningOf(got), meaningOf(want[i]))
				}
			}
			for _, l := range []*oldLog{kept, finalized} {
				l.now += time.Hour
				l.apply(Command{Expire: &Expire{}})
			}
		}
	}
}

func TestAnOlderListGetsOnlyTheLimitsThatAreAddedLater(t *testing.T) {
	finalize := Command{SetFormat: &SetFormat{Format: 11, Secret: make([]byte, 16)}}
	for how, upgrade := range map[string]func(*oldLog){
		"finalized": func(l *oldLog) { l.apply(finalize) },
		"restored": func(l *oldLog) {
			backup := takeSnapshot(t, l.m)
			l.m = newOldLog(t, 0).m
			l.apply(finalize)
			l.apply(Command{BeginRestore: &BeginRestore{}})
			id := l.m.View().PendingRestoreID()
			l.apply(Command{AddRestoreChunk: &AddRestoreChunk{ID: id, Data: backup}})
			l.apply(Command{FinishRestore: &FinishRestore{ID: id, Replace: true}})
		},
	} {
		l := newOldLog(t, 0)
		doc := l.m.View().Policy("p").Doc
		list := api.Override{Key: "k", Limits: []api.Limit{doc.Limits[1]}}
		list.Limits[0].StartsOn = 17
		l.apply(Command{PutOverride: &PutOverride{Policy: "p", Override: list}})
		upgrade(l)
		l.m = restart(t, l.m)

		added := api.Limit{Name: "added", Algorithm: api.AlgorithmFixedWindow, Rate: 5, Per: api.Month}
		doc.Limits = append(slices.Clone(doc.Limits), added)
		l.apply(Command{PutPolicy: &PutPolicy{Policy: doc}})
		var got []string
		for _, limit := range l.m.View().Policy("p").LimitsFor("k").Limits {
			got = append(got, fmt.Sprint(limit.Name, " from day ", limit.StartsOn))
		}
		testutil.Equal(t, "the limits once "+how, fmt.Sprint(got), "[m from day 17 added from day 17]")
	}
}

// meaningOf describes a set. The limits beneath an action decide nothing.
func meaningOf(set wire.LimitSet) string {
	if set.Action != 0 {
		return fmt.Sprint("action ", set.Action)
	}
	set.Revision = 0
	return fmt.Sprintf("%+v", set)
}

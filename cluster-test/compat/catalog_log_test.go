//go:build check

package compat

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/compat/catalogscript"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// catalogLog generates the entries that nodes of 0.16.0 could have written for one policy.
type catalogLog struct {
	*rand.Rand
	t       *testing.T
	now     time.Duration // cluster time
	entries [][]byte
}

const (
	logPolicy = "api"
	logDay    = 24 * time.Hour
)

// logStart is the time of day at cluster time 0.
var logStart = time.Date(2027, time.January, 20, 9, 0, 0, 0, time.UTC)

// logTargets overlap, so that most keys match several.
var logTargets = []api.OverrideID{
	{Key: "{acme}ann"}, {Key: "{acme}ann"}, {Key: "{acme}"}, {Key: "{acme}*"}, {Key: "{acme}*"},
	{Key: "{a*"}, {Key: "*"},
	{Key: "10.1.2.3"}, {Network: "10.1.0.0/16"}, {Network: "10.0.0.0/8"},
}

func logBuckets() (buckets []catalogscript.Bucket) {
	keys := []string{"{acme}ann", "{acme}bob", "{acme}", "{apex}", "10.1.2.3", "10.1.9.9", "10.9.9.9", "other"}
	for _, name := range []string{logPolicy, api.Anonymous(logPolicy)} {
		for _, key := range keys {
			buckets = append(buckets, catalogscript.Bucket{Policy: name, Key: key})
		}
	}
	return buckets
}

func newCatalogLog(t *testing.T, seed uint64, format uint8) *catalogLog {
	l := &catalogLog{Rand: rand.New(rand.NewPCG(seed, 0)), t: t}
	l.add(catalogfsm.Command{Init: &catalogfsm.Init{
		ClusterID: "c", SlotMap: api.EvenSlotMap(1), Format: format, Secret: make([]byte, 16),
	}})
	return l
}

func oneOf[T any](l *catalogLog, choices ...T) T { return choices[l.IntN(len(choices))] }

func (l *catalogLog) add(c catalogfsm.Command) {
	entry, err := catalogfsm.Encode(uint64(l.now), c)
	testutil.Must(l.t, err)
	l.entries = append(l.entries, entry)
}

func (l *catalogLog) wall() time.Time { return logStart.Add(l.now) }

func (l *catalogLog) clock() catalogfsm.Clock { return catalogfsm.Clock{Wall: l.wall().UnixNano()} }

func (l *catalogLog) script() catalogscript.Script {
	return catalogscript.Script{Entries: l.entries, Buckets: logBuckets()}
}

// addEdits adds a policy and then n random entries.
func (l *catalogLog) addEdits(n int) {
	l.putPolicy()
	for range n {
		l.now += time.Minute
		switch k := l.IntN(20); {
		case k < 1:
			l.putPolicy()
		case k < 3:
			l.passTime()
		case k < 7:
			id := l.removal()
			l.add(catalogfsm.Command{DeleteOverride: &catalogfsm.DeleteOverride{
				Policy: logPolicy, Key: id.Key, Network: id.Network, Action: id.Action,
			}})
		case k < 9:
			l.editSeveral()
		default:
			put := &catalogfsm.PutOverride{Policy: logPolicy, Override: l.override()}
			if put.Override.Until != "" {
				put.Clock = l.clock()
			}
			l.add(catalogfsm.Command{PutOverride: put})
		}
	}
}

func (l *catalogLog) passTime() {
	l.now += oneOf(l, time.Hour, 2*logDay, 9*logDay)
	l.add(catalogfsm.Command{Expire: &catalogfsm.Expire{Clock: l.clock()}})
}

func (l *catalogLog) editSeveral() {
	edit := &catalogfsm.EditOverrides{Policy: logPolicy, Put: []api.Override{l.override()}, Clock: l.clock()}
	if id := l.removal(); id != edit.Put[0].ID() {
		edit.Delete = []api.OverrideID{id}
	}
	l.add(catalogfsm.Command{EditOverrides: edit})
}

func (l *catalogLog) removal() api.OverrideID {
	id := oneOf(l, logTargets...)
	id.Action = oneOf(l, "", "", api.ActionBan)
	return id
}

func (l *catalogLog) number() int64 { return 100 * (1 + l.Int64N(9)) }

// limits returns a monthly quota, a rate limit and a concurrency limit.
func (l *catalogLog) limits() []api.Limit {
	rate := l.number()
	burst := oneOf(l, rate, 50)
	return []api.Limit{
		{Name: "month", Algorithm: "fixed_window", Rate: l.number(), Per: api.Month, StartsOn: oneOf[int64](l, 0, 0, 5)},
		{Name: "second", Algorithm: "token_bucket", Rate: rate, Per: api.Duration(time.Second), Burst: burst},
		{Name: "jobs", Algorithm: "concurrency", Max: l.number()},
	}
}

func (l *catalogLog) putPolicy() {
	p := policy.New(logPolicy)
	p.Limits, p.MaxKeys = l.limits()[:2+l.IntN(2)], oneOf[int64](l, 0, 100)
	month := &p.Limits[0]
	month.Keep, month.Credits, month.Overage = 12, l.IntN(2) == 0, l.IntN(4) == 0
	p.Limits[1].Headroom, p.Limits[1].WarnAt = oneOf(l, "", "20%"), oneOf(l, "", "80%")
	p.Enforcement = oneOf(l, api.EnforcementEnforce, api.EnforcementEnforce, api.EnforcementShadow)
	p.Plans = map[string][]api.Limit{
		"free": {},
		"team": {{Name: "month", Rate: l.number()}},
		"pro":  {{Name: "month", Rate: l.number(), Overage: true}, {Name: "second", Rate: l.number()}},
	}
	if l.IntN(2) == 0 {
		p.Anonymous = &api.AnonymousPolicy{Limits: l.limits()[1:2]}
		p.Anonymous.Limits[0].Name = oneOf(l, "second", "visitor")
	}
	l.add(catalogfsm.Command{PutPolicy: &catalogfsm.PutPolicy{Policy: p}})
}

func (l *catalogLog) override() api.Override {
	id := oneOf(l, logTargets...)
	o := api.Override{Key: id.Key, Network: id.Network, Reason: oneOf(l, "", "ticket")}
	switch l.IntN(6) {
	case 0, 1:
		o.TTL = api.Duration(oneOf(l, time.Hour, 7*logDay, 30*logDay))
	case 2: // at a renewal for one of the billing days, or between renewals
		year, month, _ := l.wall().Date()
		until := time.Date(year, month+1, oneOf(l, 1, 1, 5, 17, 23), 0, 0, 0, 0, time.UTC)
		o.Until, o.TTL = fmt.Sprint(until.UnixNano()), api.Duration(until.Sub(l.wall()))
	case 3:
		o.FromFile = true
	}
	switch k := l.IntN(10); {
	case k < 2:
		o.Action = oneOf(l, api.ActionAllow, api.ActionAllow, api.ActionDeny, api.ActionDeny, api.ActionBan)
	case k < 7:
		o.Plan, o.StartsOn = oneOf(l, "free", "team", "pro"), oneOf[int64](l, 0, 0, 17)
		if o.TTL != 0 && l.IntN(2) == 0 {
			o.Then = &api.Override{Plan: oneOf(l, "free", "team", "pro"), StartsOn: oneOf[int64](l, 0, 0, 5)}
		}
	default:
		o.Limits = l.list()
	}
	return o
}

// list returns custom limits, which may omit or rename those of the policy. A merge is stored like that, too.
func (l *catalogLog) list() []api.Limit {
	limits := l.limits()
	limits[0].Name, limits[0].Overage = oneOf(l, "month", "month", "quota"), l.IntN(4) == 0
	if l.IntN(2) == 0 {
		i := l.IntN(len(limits))
		limits = slices.Delete(limits, i, i+1)
	}
	return limits
}

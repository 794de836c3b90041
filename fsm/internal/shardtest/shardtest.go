// Package shardtest wires together a shard's lower-level packages so that they can be tested without a whole state
// machine.
package shardtest

import (
	"cmp"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/accounting"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/fsm/legacy"
	"github.com/rlstore/rlstore/fsm/retries"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/cluster/fair"
	"github.com/rlstore/rlstore/internal/wire"
)

// Units of time, in nanoseconds.
const (
	Second = 1000 * bucket.Millisecond
	Hour   = 3600 * Second
)

// Shard is a store with its accounts. It owns all slots, and its time of day is its cluster time.
type Shard struct {
	*store.Store
	Ledger       *ledger.Ledger
	Accounts     *accounting.Accounts
	CallerMemory *fair.Share
	Warnings     []api.Event
}

// New returns an empty shard.
func New(format uint8) *Shard {
	s := &Shard{Ledger: new(ledger.Ledger), CallerMemory: &fair.Share{Total: retries.MaxMemory}}
	s.Store = store.New(store.Config{
		Decode: legacy.DecodeSet, Ledger: s.Ledger, CallerMemory: s.CallerMemory, Reports: new(store.Reports),
	})
	s.Format = format
	_ = s.Owned.AddRange(0, api.Slots-1, true) // these slots exist
	s.Accounts = accounting.New(s.Store, s.Ledger, legacy.NewKeeper(s.Store), func(_ *bucket.Set, e api.Event) {
		s.Warnings = append(s.Warnings, e)
	})
	return s
}

// Intern returns the edition of a set, whose policy is "p" unless it names one.
func (s *Shard) Intern(set wire.LimitSet) bucket.Edition {
	set.Policy = cmp.Or(set.Policy, "p")
	return s.Sets.MustIntern(string(wire.AppendLimitSet(nil, &set)), s.Format)
}

// Limits is like Intern, for a set that has only limits.
func (s *Shard) Limits(revision uint64, limits ...wire.Limit) bucket.Edition {
	return s.Intern(wire.LimitSet{Revision: revision, Limits: limits})
}

// Bucket loads the bucket of a key.
func (s *Shard) Bucket(e bucket.Edition, key string) *bucket.Bucket {
	b := new(bucket.Bucket)
	s.Accounts.Load(b, e, key, e.Set.BucketHashOf(key))
	return b
}

// Op returns an operation under some limits.
func Op(e bucket.Edition, op wire.Op) *bucket.Op {
	located := &bucket.Op{Op: op}
	located.Locate(e)
	return located
}

// Charge charges a take to a bucket in memory, and panics unless it passes.
func Charge(b *bucket.Bucket, cost int64) *accounting.Take {
	t, v := &accounting.Take{Ask: bucket.Ask{Price: bucket.Uniform(cost)}}, bucket.View{Bucket: b}
	if v.Judge(&t.Ask, &t.Verdict) != nil || !v.Apply(&t.Verdict, &t.Charged) {
		panic("the take doesn't pass")
	}
	return t
}

// Tokens returns a token bucket that refills in an hour.
func Tokens(name string, burst int64) wire.Limit {
	return wire.Limit{Name: name, Rate: burst, PerNS: Hour, Burst: burst}
}

// Window returns a fixed window of an hour.
func Window(name string, size int64) wire.Limit {
	l := Tokens(name, size)
	l.Algorithm = wire.FixedWindow
	return l
}

// Kept returns a fixed window of an hour that keeps its usage.
func Kept(name string, size int64) wire.Limit {
	l := Window(name, size)
	l.Keep = 2
	return l
}

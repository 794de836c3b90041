//go:build soak

package check_test

import (
	"slices"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/check"
	"github.com/rlstore/rlstore/cluster-test/oracle"
	"github.com/rlstore/rlstore/cluster-test/send"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// recording is a correct history with its logs. It runs the cluster's state machines for the catalog and one shard.
type recording struct {
	check.Input
	t       *testing.T
	now     int64 // ns; cluster time is the same
	catalog *catalogfsm.Machine
	view    *catalogfsm.View // the policies that the node knows
	shard   *fsm.Machine
	shardID uint32
	log     []check.Entry
	ops     map[string]*check.Op // by the names that the tests use
}

// record returns a short history with every kind of operation and outcome that a check is about.
func record(t *testing.T) *recording {
	r := &recording{t: t, catalog: catalogfsm.New(), shard: fsm.New(1, fsm.Options{}), ops: map[string]*check.Op{}}
	r.History, r.Instances, r.shardID = &check.History{}, 2, 1
	slots := api.EvenSlotMap(1)
	r.command(catalogfsm.Command{Init: &catalogfsm.Init{ClusterID: "c", SlotMap: slots}})
	r.apply(fsm.EncodeSlots(r.tick(), slots.Version, slots.Ranges))
	bucket := func(burst int64) api.Limit {
		return api.Limit{Algorithm: "token_bucket", Rate: 1, Per: api.Duration(time.Hour), Burst: burst}
	}
	r.put("bucket", "strict", bucket(9))
	r.put("bucket", "strict", bucket(10))
	r.put("window", "strict", api.Limit{Algorithm: "sliding_window", Rate: 1, Per: api.Duration(time.Hour)})
	r.put("jobs", "strict", api.Limit{Algorithm: "concurrency", Max: 1})
	r.put("leased", "leased", bucket(10))
	r.put("soft", "soft", bucket(10))

	take := func(policy, key string, cost int64) *check.Op {
		return &check.Op{Kind: wire.Take, Policy: policy, Key: key, Cost: cost}
	}
	hold := func(kind wire.Kind, policy string, id byte, cost, ttl int64) *check.Op {
		hold := wire.NewHoldID("held", [14]byte{id})
		return &check.Op{Kind: kind, Policy: policy, Key: "held", Cost: cost, Hold: hold[:], TTLMS: ttl}
	}
	r.send("allowed", take("bucket", "k", 8))
	r.send("denied", take("bucket", "k", 8))
	r.fromMemory("remembered", take("bucket", "k", 8), api.SourceRemembered, r.ops["denied"].Answer.Commit)
	r.ops["remembered"].Answer.Allowed = false
	r.send("peek", &check.Op{Kind: wire.Peek, Policy: "bucket", Key: "k"})
	r.ops["peek"].Stale = true
	r.send("reset", &check.Op{Kind: wire.Reset, Policy: "bucket", Key: "k"})
	r.send("unanswered", take("bucket", "k", 1))
	lose(r.ops["unanswered"], check.Unknown)
	for _, name := range []string{"with id", "duplicate"} {
		r.send(name, &check.Op{Kind: wire.Take, Policy: "bucket", Key: "k", Cost: 1, RequestID: "id"})
	}
	a, b := take("bucket", "a", 1), take("bucket", "b", 1)
	a.Atomic, b.Atomic = 1, 1
	r.send("atomic", a, b)
	r.send("window", take("window", "k", 1))
	r.send("full window", take("window", "k", 1))
	r.send("reserve", hold(wire.Reserve, "bucket", 1, 5, 1000))
	r.send("commit", hold(wire.CommitHold, "bucket", 1, 2, 0))
	r.send("permit", hold(wire.Acquire, "jobs", 2, 1, 1000))
	r.send("no permit", hold(wire.Acquire, "jobs", 3, 1, 1000))
	r.send("release", hold(wire.ReleasePermit, "jobs", 2, 0, 0))
	r.ops["release"].Answer.Commit = nil // as with the Go client

	// A node gets a lease of 4 tokens, spends 2, and returns the rest. Callers see only the take.
	lease := hold(wire.Lease, "leased", 4, 4, 5)
	lease.Need = 1
	r.decide(lease)
	r.fromMemory("from lease", take("leased", "held", 2), api.SourceLease, lease.Answer.Commit)
	r.decide(hold(wire.CommitHold, "leased", 4, 2, 0))
	r.fromMemory("soft", take("soft", "k", 10), api.SourceSoft, &api.Commit{})

	r.put("billed", "strict", api.Limit{Algorithm: "fixed_window", Rate: 9, Per: api.Duration(time.Hour), Keep: 1})
	r.send("billed", take("billed", "k", 5))
	r.send("refund", &check.Op{Kind: wire.Refund, Policy: "billed", Key: "k", Cost: 2})
	r.History.Listings = []*check.Listing{{
		Call: int64(r.tick()), Return: r.now, Policy: "billed",
		Rows: []api.Usage{
			{Key: "k", LimitName: "only", Used: 3, WindowStart: new(time.Unix(0, 0)), WindowEnd: new(time.Unix(3600, 0))},
		},
	}}
	r.now += 1e9
	r.send("last", take("bucket", "k", 1))

	r.Replicas = []*check.Replica{{Node: "n1", Entries: r.log}, {Node: "n2", Entries: slices.Clone(r.log[3:])}}
	return r
}

// tick lets a millisecond pass, and returns the time.
func (r *recording) tick() uint64 {
	r.now += 1e6
	return uint64(r.now)
}

// append adds an entry to the log, and returns its index.
func (r *recording) append(group uint32, data []byte) uint64 {
	r.log = append(r.log, check.Entry{Group: group, Index: uint64(len(r.log) + 1), Term: 2, Data: data})
	return uint64(len(r.log))
}

func (r *recording) command(c catalogfsm.Command) *catalogfsm.Result {
	entry, err := catalogfsm.Encode(r.tick(), c)
	testutil.Must(r.t, err)
	result, err := r.catalog.Apply(r.append(0, entry), entry)
	testutil.Must(r.t, err)
	return result
}

func (r *recording) put(name, mode string, l api.Limit, pool ...api.Limit) {
	l.Name = "only"
	p := api.Policy{
		Name: name, Mode: mode, Limits: []api.Limit{l}, Pool: pool, OnUnavailable: "closed", Enforcement: "enforce",
	}
	switch mode {
	case "strict":
		p.RememberDenials = api.Duration(time.Second)
	case "leased":
		p.LeaseTTL = api.Duration(time.Second)
	case "soft":
		p.SyncInterval = api.Duration(time.Second)
	}
	r.putPolicy(p)
}

func (r *recording) putPolicy(p api.Policy) {
	e := &check.Edit{Name: p.Name, Call: int64(r.tick()), Outcome: check.Done}
	e.Policy = r.command(catalogfsm.Command{PutPolicy: &catalogfsm.PutPolicy{Policy: p}}).Policy
	e.Return, r.view = r.now, r.catalog.View()
	r.History.Edits = append(r.History.Edits, e)
}

func (r *recording) apply(entry []byte) (replies [][]byte) {
	applied, err := r.shard.Apply(r.append(r.shardID, entry), entry)
	testutil.Must(r.t, err)
	return applied.Replies
}

// decide applies an entry with these operations, and adds the answers to them.
func (r *recording) decide(ops ...*check.Op) {
	call, batch := r.now, send.Batch(ops...)
	var sets []*policy.Set
	for _, ref := range batch.Policies {
		set, _ := r.view.LimitSet(ref.Name)
		sets = append(sets, set.ForKey(ops[0].Key))
	}
	var entry fsm.EntryWriter
	entry.Add(batch, sets)
	reply, err := wire.DecodeReply(r.apply(entry.Seal(r.tick()))[0])
	testutil.Must(r.t, err)
	for _, op := range ops {
		var res wire.Result
		if _, err := reply.Next(&res); err != nil || res.Status == wire.StatusError {
			r.t.Fatalf("%s: %s %v", op, res.Code, err)
		}
		op.Call, op.Return, op.Outcome, op.Answer = call, r.now, check.Done, oracle.AnswerOf(&res, reply)
	}
}

// send is like decide, but also adds the operations to the history. The first one gets the name.
func (r *recording) send(name string, ops ...*check.Op) {
	r.decide(ops...)
	r.ops[name], r.History.Ops = ops[0], append(r.History.Ops, ops...)
}

// fromMemory adds a take to the history that was allowed without the log.
func (r *recording) fromMemory(name string, op *check.Op, source string, commit *api.Commit) {
	set, _ := r.view.LimitSet(op.Policy)
	op.Call, op.Return, op.Outcome = r.now, r.now, check.Done
	op.Answer = &oracle.Answer{Allowed: true, Source: source, Revision: set.Revision, Commit: commit}
	r.ops[name], r.History.Ops = op, append(r.History.Ops, op)
}

// lose replaces the answer to an operation with an error.
func lose(op *check.Op, outcome check.Outcome) { op.Outcome, op.Answer = outcome, nil }

// repeat adds a copy of an operation to the history.
func (r *recording) repeat(name string) { r.History.Ops = append(r.History.Ops, new(*r.ops[name])) }

// forget removes an operation from the history.
func (r *recording) forget(name string) {
	r.History.Ops = slices.DeleteFunc(r.History.Ops, func(op *check.Op) bool { return op == r.ops[name] })
}

// moveTo pretends that an operation started and ended at the given time.
func (r *recording) moveTo(name string, at int64) { r.ops[name].Call, r.ops[name].Return = at, at }

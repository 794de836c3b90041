//go:build soak

package check_test

import (
	"slices"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/check"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

func TestACorrectHistoryPasses(t *testing.T) {
	testutil.Must(t, check.Check(record(t).Input).Err())
}

// A node that is behind sends old limits. The pool still refills at the rate of its newest ones.
func TestAPoolIsNotHeldToOldLimits(t *testing.T) {
	r := record(t)
	limit := func(name string, per time.Duration) api.Limit {
		return api.Limit{Name: name, Algorithm: "token_bucket", Rate: 1, Per: api.Duration(per), Burst: 1}
	}
	r.put("pooled", "strict", limit("only", time.Hour), limit("pool", time.Hour))
	old := r.view
	r.put("pooled", "strict", limit("only", time.Hour), limit("pool", time.Second))
	for _, key := range []string{"new", "old", "old again"} {
		r.send(key, &check.Op{Kind: wire.Take, Policy: "pooled", Key: key, Cost: 1})
		testutil.Equal(t, key+" is allowed", r.ops[key].Answer.Allowed, true)
		r.view, r.now = old, r.now+1e9
	}
	r.Replicas = []*check.Replica{{Entries: r.log}}
	testutil.Must(t, check.Check(r.Input).Err())
}

func TestAStalePeekFollowsTheShardsRulesForAMovedBillingDay(t *testing.T) {
	r := record(t)
	r.now += int64(35 * 24 * time.Hour) // February 5
	upgrade := fsm.EncodeTick(r.tick())
	header.SetFormat(upgrade, 13)
	r.apply(upgrade)
	own := api.Limit{Algorithm: "token_bucket", Rate: 5, Per: api.Duration(time.Second), Burst: 5}
	for _, day := range []int64{1, 20} {
		pool := api.Limit{Name: "pool", Algorithm: "fixed_window", Rate: 9, Per: api.Month, StartsOn: day}
		r.put("pooled", "strict", own, pool)
		r.send("take", &check.Op{Kind: wire.Take, Policy: "pooled", Key: "busy", Cost: 1})
	}
	r.send("peek", &check.Op{Kind: wire.Peek, Policy: "pooled", Key: "idle"})
	r.ops["peek"].Stale = true
	r.Replicas = []*check.Replica{{Entries: r.log}}
	testutil.Must(t, check.Check(r.Input).Err())
}

func TestARetryExplainsADenialWhoseAnswerWasLost(t *testing.T) {
	r := record(t)
	upgrade := fsm.EncodeTick(r.tick())
	header.SetFormat(upgrade, 6)
	r.apply(upgrade)
	r.put("brief", "strict", api.Limit{Name: "only", Algorithm: "token_bucket", Rate: 1, Per: api.Duration(time.Second), Burst: 1})
	take := func(name, id string) {
		r.send(name, &check.Op{Kind: wire.Take, Policy: "brief", Key: "k", Cost: 1, RequestID: id})
	}
	take("first", "")
	take("denied", "again")
	take("a later one, which dates the denial", "")
	r.now += 2e9
	take("retry", "again")
	testutil.Equal(t, "the retry is allowed", r.ops["retry"].Answer.Allowed, true)
	deniedAt := r.ops["denied"].Call
	r.forget("denied")
	r.Replicas = []*check.Replica{{Entries: r.log}}
	wantFound(t, check.Unrequested, check.Check(r.Input))

	r.ops["retry"].Call = deniedAt
	testutil.Must(t, check.Check(r.Input).Err())
}

func TestOnlyTheHoldOfACallerThatLeftMayBeCanceledUnasked(t *testing.T) {
	r := record(t)
	id := wire.NewHoldID("k", [14]byte{9})
	reserve := &check.Op{Kind: wire.Reserve, Policy: "bucket", Key: "k", Cost: 1, Hold: id[:], TTLMS: 1000}
	r.send("abandoned", reserve)
	r.send("undoing", &check.Op{Kind: wire.CancelReservation, Policy: "bucket", Key: "k", Hold: id[:]})
	r.forget("undoing")
	lose(reserve, check.Unknown)
	reserve.Hold = nil
	r.Replicas = []*check.Replica{{Node: "n1", Entries: r.log}}
	wantFound(t, check.Unrequested, check.Check(r.Input))

	reserve.Left = true
	testutil.Must(t, check.Check(r.Input).Err())
}

// A node puts the slot of a policy's pool into the id of a hold. The caller's id has the slot of its key.
func TestAnUnansweredLeaseIsFoundUnderAnotherSlot(t *testing.T) {
	r := record(t)
	logged := wire.NewHoldID("k", [14]byte{9})
	id := logged.WithSlot(logged.Slot() ^ 1)
	lease := &check.Op{Kind: wire.Lease, Policy: "bucket", Key: "k", Cost: 1, Need: 1, Hold: logged[:], TTLMS: 1000}
	r.send("lease", lease)
	lose(lease, check.Unknown)
	r.Replicas = []*check.Replica{{Node: "n1", Entries: r.log}}
	lease.Hold = id[:]
	testutil.Must(t, check.Check(r.Input).Err())

	id[2]++ // another lease
	wantFound(t, check.Unrequested, check.Check(r.Input))
}

func TestARefundGivesEachLimitItsOwnCost(t *testing.T) {
	r := record(t)
	limit := func(name string, burst int64) api.Limit {
		return api.Limit{Name: name, Algorithm: "token_bucket", Rate: 1, Per: api.Duration(time.Hour), Burst: burst}
	}
	r.putPolicy(api.Policy{
		Name: "two", Mode: "strict", OnUnavailable: "closed", Enforcement: "enforce",
		Limits: []api.Limit{limit("requests", 100), limit("tokens", 7)},
	})
	for _, kind := range []wire.Kind{wire.Take, wire.Refund, wire.Take} {
		r.send("last", &check.Op{Kind: kind, Policy: "two", Key: "k", Cost: 1, Costs: map[string]int64{"tokens": 7}})
	}
	testutil.Equal(t, "the second take is allowed", r.ops["last"].Answer.Allowed, true)
	r.Replicas = []*check.Replica{{Node: "n1", Entries: r.log}}
	testutil.Must(t, check.Check(r.Input).Err())
}

// A key's own bucket starts full, no matter what the key leased from an overflow bucket earlier.
func TestALeaseFromAnOverflowBucketDoesNotCountAgainstTheKey(t *testing.T) {
	r := record(t)
	r.putPolicy(api.Policy{
		Name: "small", Mode: "leased", LeaseTTL: api.Duration(time.Second), MaxKeys: 1,
		OnUnavailable: "closed", Enforcement: "enforce",
		Limits: []api.Limit{{Name: "only", Algorithm: "token_bucket", Rate: 1, Per: api.Duration(time.Hour), Burst: 10}},
	})
	leaseAndSpend := func(name string, id byte) (overflowed bool) {
		hold := wire.NewHoldID("k", [14]byte{id})
		lease := &check.Op{Kind: wire.Lease, Policy: "small", Key: "k", Cost: 10, Need: 10, Hold: hold[:], TTLMS: 1000}
		r.decide(lease)
		take := &check.Op{Kind: wire.Take, Policy: "small", Key: "k", Cost: 10}
		r.fromMemory(name, take, api.SourceLease, lease.Answer.Commit)
		return lease.Answer.Overflowed()
	}
	r.send("fill", &check.Op{Kind: wire.Take, Policy: "small", Key: "other", Cost: 1})
	testutil.Equal(t, "the first lease is from an overflow bucket", leaseAndSpend("shared", 5), true)
	r.send("make room", &check.Op{Kind: wire.Reset, Policy: "small", Key: "other"})
	testutil.Equal(t, "the second lease is from an overflow bucket", leaseAndSpend("own", 6), false)
	r.Replicas = []*check.Replica{{Entries: r.log}}
	testutil.Must(t, check.Check(r.Input).Err())

	r.repeat("own")
	wantFound(t, check.OverAdmitted, check.Check(r.Input))
}

func TestATakeCountsWithItsCostForEachLimit(t *testing.T) {
	r := record(t)
	r.putPolicy(api.Policy{
		Name: "small", Mode: "leased", LeaseTTL: api.Duration(time.Second),
		OnUnavailable: "closed", Enforcement: "enforce",
		Limits: []api.Limit{{Name: "only", Algorithm: "token_bucket", Rate: 1, Per: api.Duration(time.Hour), Burst: 10}},
	})
	hold := wire.NewHoldID("k", [14]byte{5})
	lease := &check.Op{Kind: wire.Lease, Policy: "small", Key: "k", Cost: 2, Need: 2, Hold: hold[:], TTLMS: 1000}
	r.decide(lease)
	r.fromMemory("leased", &check.Op{Kind: wire.Take, Policy: "small", Key: "k", Cost: 2}, api.SourceLease, lease.Answer.Commit)
	r.send("priced", &check.Op{Kind: wire.Take, Policy: "small", Key: "k", Cost: 23, Costs: map[string]int64{"only": 1}})
	testutil.Equal(t, "the take is allowed", r.ops["priced"].Answer.Allowed, true)
	r.Replicas = []*check.Replica{{Entries: r.log}}
	testutil.Must(t, check.Check(r.Input).Err())
}

func TestARepeatedRequestIDCountsOnceBesideTakesFromMemory(t *testing.T) {
	r := record(t)
	for range 2 {
		r.send("with id", &check.Op{Kind: wire.Take, Policy: "leased", Key: "held", Cost: 8, RequestID: "twice"})
	}
	testutil.Equal(t, "the repeat is allowed", r.ops["with id"].Answer.Allowed, true)
	r.Replicas = []*check.Replica{{Entries: r.log}}
	testutil.Must(t, check.Check(r.Input).Err())
}

func TestAResetEndsARowWhoseWindowWasEdited(t *testing.T) {
	r := record(t)
	r.put("billed", "strict", api.Limit{Algorithm: "fixed_window", Rate: 9, Per: api.Duration(2 * time.Hour), Keep: 1})
	r.send("reset", &check.Op{Kind: wire.Reset, Policy: "billed", Key: "k"})
	row := r.History.Listings[0].Rows[0]
	row.WindowEnd = new(time.Unix(0, r.now))
	l := &check.Listing{Call: int64(r.tick()), Return: r.now, Policy: "billed", Rows: []api.Usage{row}}
	r.History.Listings = []*check.Listing{l}
	r.Replicas = []*check.Replica{{Entries: r.log}}
	testutil.Must(t, check.Check(r.Input).Err())

	l.Rows[0].Used++
	wantFound(t, check.WrongUsage, check.Check(r.Input))
}

func TestBlocksActionsAndShadowLimitsAreChecked(t *testing.T) {
	run := func(change func(r *recording)) check.Violations {
		r := record(t)
		hourly := func(name string, burst int64, enforcement string) api.Limit {
			return api.Limit{
				Name: name, Algorithm: "token_bucket", Rate: 1, Per: api.Duration(time.Hour), Burst: burst,
				Enforcement: enforcement,
			}
		}
		r.putPolicy(api.Policy{
			Name: "login", Mode: "strict", OnUnavailable: "closed", Enforcement: "enforce",
			Limits:   []api.Limit{hourly("only", 5, ""), hourly("trial", 1, "shadow")},
			BlockFor: []api.Duration{api.Duration(time.Hour)},
		})
		for _, action := range []string{api.ActionAllow, api.ActionDeny} {
			put := &catalogfsm.PutOverride{Policy: "login", Override: api.Override{Key: action, Action: action}}
			r.command(catalogfsm.Command{PutOverride: put})
		}
		r.view = r.catalog.View()
		take := func(key string, cost int64) *check.Op {
			return &check.Op{Kind: wire.Take, Policy: "login", Key: key, Cost: cost}
		}
		r.send("shadowed", take("k", 3))
		r.send("starts block", take("k", 3))
		r.send("blocked", take("k", 1))
		r.send("override denies", take(api.ActionDeny, 1))
		r.fromMemory("exempt", take(api.ActionAllow, 9), api.SourceOverride, &api.Commit{})
		r.Replicas = []*check.Replica{{Entries: r.log}}
		change(r)
		return check.Check(r.Input)
	}
	testutil.Must(t, run(func(*recording) {}).Err())
	wantFound(t, check.WrongAnswer, run(func(r *recording) { r.ops["shadowed"].Answer.Allowed = false }))
	wantFound(t, check.WrongAnswer, run(func(r *recording) { r.ops["blocked"].Answer.Allowed = true }))
	wantFound(t, check.WrongAnswer, run(func(r *recording) { r.ops["override denies"].Answer.Allowed = true }))
	wantFound(t, check.OverAdmitted, run(func(r *recording) { r.ops["starts block"].Answer.Allowed = true }))
	wantFound(t, check.WrongSource, run(func(r *recording) { r.ops["exempt"].Key = "k" }))
}

// mistakes has at least one change of a correct recording for each kind of violation.
var mistakes = map[check.Kind]map[string]func(r *recording){
	check.ReplicasDiffer: {
		"other data": func(r *recording) { r.Replicas[1].Entries[0].Data = nil },
		"other term": func(r *recording) { r.Replicas[1].Entries[0].Term++ },
	},
	check.IndexesGoBack: {
		"an index is applied twice": func(r *recording) { r.Replicas[0].Entries = append(r.log, r.log[3]) },
	},
	check.TermsGoBack: {
		"the last entry has an old term": func(r *recording) { r.log[len(r.log)-1].Term-- },
	},
	check.OracleDisagrees: {
		"an entry of the catalog is damaged": func(r *recording) { r.log[0].Data[20] ^= 1 },
		"an entry of the shard is damaged":   func(r *recording) { r.log[1].Data[20] ^= 1 },
	},
	check.UnknownLimits: {
		"the catalog lacks a revision": func(r *recording) {
			r.Replicas = []*check.Replica{{Entries: slices.Delete(r.log, 2, 3)}}
		},
		"the catalog has other limits": func(r *recording) {
			r.log[2].Data, r.log[3].Data = r.log[3].Data, r.log[2].Data
		},
	},
	check.LostEdit: {
		"a revision is in no log": func(r *recording) { r.History.Edits[0].Policy.Revision = 99 },
		"a deletion is in no log": func(r *recording) { r.History.Edits[0].Deletion = true },
	},
	check.EditsInverted: {
		"the older revision was written later": func(r *recording) { r.History.Edits[0].Call = r.now },
	},
	check.LostCharge: {
		"a take is in no log":    func(r *recording) { r.ops["allowed"].Answer.Commit.Index = 99 },
		"a release is in no log": func(r *recording) { r.ops["release"].Hold[15]++ },
		"a lease is in no log":   func(r *recording) { r.ops["from lease"].Answer.Commit.Index = 99 },
	},
	check.LostReset: {
		"it is in no log":                  func(r *recording) { r.ops["reset"].Key = "other" },
		"it is in the log before its call": func(r *recording) { r.moveTo("reset", r.now) },
	},
	check.WrongPlace: {
		"a cached denial of a smaller take": func(r *recording) { r.ops["remembered"].Cost-- },
		"a cached denial of another key":    func(r *recording) { r.ops["remembered"].Key = "other" },
		"the log has another key":           func(r *recording) { r.ops["allowed"].Key = "other" },
		"the log has another TTL":           func(r *recording) { r.ops["permit"].TTLMS++ },
		"a first commit is a duplicate":     func(r *recording) { r.ops["commit"].Answer.Duplicate = true },
		"an atomic batch is split":          func(r *recording) { r.ops["atomic"].Atomic++ },
		"a take uses another key's lease":   func(r *recording) { r.ops["from lease"].Key = "other" },
	},
	check.OnePlaceTwice: {
		"two takes have one answer": func(r *recording) { r.repeat("allowed") },
	},
	check.SplitKey: {
		"a take is in another shard": func(r *recording) { r.ops["denied"].Answer.Commit.Shard++ },
	},
	check.WrongAnswer: {
		"retry_after_ms is too short":  func(r *recording) { r.ops["denied"].Answer.RetryAfterMS-- },
		"a commit returns too much":    func(r *recording) { r.ops["commit"].Answer.Given++ },
		"a stale peek misses a charge": func(r *recording) { r.ops["peek"].Answer.Remaining = 10 },
	},
	check.OrderInverted: {
		"the last take returned first": func(r *recording) { r.ops["last"].Call, r.ops["last"].Return = 1, 2 },
	},
	check.TimeWentBack: {
		"the last take has the earliest time": func(r *recording) { r.ops["last"].Answer.Commit.TimeNS = 1 },
	},
	check.TimeRanAhead: {
		"by more than the slack": func(r *recording) { r.Slack, r.ops["last"].Answer.Commit.TimeNS = time.Second, 3e9 },
	},
	check.Unrequested: {
		"a take":                 func(r *recording) { r.forget("unanswered") },
		"a reservation":          func(r *recording) { r.forget("reserve") },
		"a take before its call": func(r *recording) { r.ops["unanswered"].Call = r.now },
		"two takes for one request": func(r *recording) {
			r.forget("allowed")
			lose(r.ops["denied"], check.Unknown)
			r.ops["denied"].Call = 0
		},
	},
	check.AppliedAnyway: {
		"a take":   func(r *recording) { lose(r.ops["allowed"], check.NotApplied) },
		"a commit": func(r *recording) { lose(r.ops["commit"], check.NotApplied) },
	},
	check.DoubleCharge: {
		"a request id is decided again": func(r *recording) {
			a := r.ops["duplicate"].Answer
			a.Duplicate = false
			a.Commit.Index++
		},
	},
	check.OverAdmitted: {
		"by a token bucket":      func(r *recording) { r.ops["denied"].Answer.Allowed = true },
		"by a window":            func(r *recording) { r.ops["full window"].Answer.Allowed = true },
		"by a concurrency limit": func(r *recording) { r.ops["no permit"].Answer.Allowed = true },
		"by leases":              func(r *recording) { r.ops["from lease"].Cost = 12 },
		"by two soft buckets":    func(r *recording) { r.ops["soft"].Cost = 21 },
	},
	check.OverSpent: {
		"tokens that were returned": func(r *recording) { r.ops["from lease"].Cost++ },
		"after the lease expired":   func(r *recording) { r.moveTo("from lease", r.now+1) },
	},
	check.WrongSource: {
		"a closed policy fails open": func(r *recording) { r.ops["soft"].Answer.Source = api.SourceOpen },
		"the cache allows a take":    func(r *recording) { r.ops["remembered"].Answer.Allowed = true },
		"a cached take may wait":     func(r *recording) { r.ops["remembered"].MaxWaitMS = 1 },
	},
	check.StaleDenial: {
		"after remember_denials": func(r *recording) { r.moveTo("remembered", r.now+1e9) },
	},
	check.WrongUsage: {
		"a token is lost":           func(r *recording) { r.History.Listings[0].Rows[0].Used-- },
		"a refund is not counted":   func(r *recording) { r.History.Listings[0].Rows[0].Used += 2 },
		"a row is missing":          func(r *recording) { r.History.Listings[0].Rows = nil },
		"a row has another key":     func(r *recording) { r.History.Listings[0].Rows[0].Key = "other" },
		"a row has another window":  func(r *recording) { r.History.Listings[0].Rows[0].WindowStart = new(time.Unix(1, 0)) },
		"it shows later operations": func(r *recording) { r.History.Listings[0].Call, r.History.Listings[0].Return = 1, 2 },
	},
	check.Starved: {
		"a caller is rejected, but not greedy": func(r *recording) { r.ops["unanswered"].Code = api.TooManyRequests },
	},
	check.MalformedHistory: {
		"an answer has no commit": func(r *recording) { r.ops["allowed"].Answer.Commit = nil },
	},
}

func TestEveryKindOfViolationIsFound(t *testing.T) {
	for kind, changes := range mistakes {
		for name, change := range changes {
			t.Run(string(kind)+"/"+name, func(t *testing.T) {
				r := record(t)
				change(r)
				wantFound(t, kind, check.Check(r.Input))
			})
		}
	}
}

func TestTakesAreCheckedWithoutLogs(t *testing.T) {
	r := record(t)
	r.History.Ops = []*check.Op{r.ops["allowed"], r.ops["denied"]}
	testutil.Must(t, check.Takes(r.History, 0).Err())

	r.ops["denied"].Answer.Commit.TimeNS += 1e9
	wantFound(t, check.TimeRanAhead, check.Takes(r.History, 0))
	r.forget("allowed") // now nothing explains the denial
	wantFound(t, check.WrongAnswer, check.Takes(r.History, 0))
}

func wantFound(t *testing.T, want check.Kind, found check.Violations) {
	t.Helper()
	if !slices.ContainsFunc(found, func(v check.Violation) bool { return v.Kind == want }) {
		t.Errorf("got %v, want %s", found.Err(), want)
	}
}

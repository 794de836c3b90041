//go:build soak

package check_test

import (
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/check"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// fork gives the key "k" to shard 2, which decides from now on.
func (r *recording) fork() {
	entry := fsm.EncodeFork(r.tick(), fsm.Fork{Version: 2, Child: 2, From: api.Slot("k"), To: api.Slot("k")})
	header.SetFormat(entry, 4)
	applied, err := r.shard.Apply(r.append(1, entry), entry)
	testutil.Must(r.t, err)
	r.shard, r.shardID = applied.Forked.Machine, 2
}

// startEmptyChild is like fork, but the new shard has no state.
func (r *recording) startEmptyChild() {
	r.shard, r.shardID = fsm.New(2, fsm.Options{}), 2
	r.apply(fsm.EncodeSlots(r.tick(), 2, []api.SlotRange{{To: api.Slots - 1, Shard: 2}}))
}

func TestAKeysHistoryContinuesAfterASplit(t *testing.T) {
	run := func(split func(r *recording), listed int64) check.Violations {
		r := record(t)
		split(r)
		r.send("retry", &check.Op{Kind: wire.Take, Policy: "bucket", Key: "k", Cost: 1, RequestID: "id"})
		r.send("too much", &check.Op{Kind: wire.Take, Policy: "bucket", Key: "k", Cost: 9})
		r.send("billed again", &check.Op{Kind: wire.Take, Policy: "billed", Key: "k", Cost: 4})
		l := r.History.Listings[0]
		l.Call, l.Return, l.Rows[0].Used = r.now+1, r.now+1, listed
		r.Replicas = []*check.Replica{{Entries: r.log}}
		return check.Check(r.Input)
	}
	testutil.Must(t, run((*recording).fork, 3+4).Err())

	lostState := run(func(r *recording) { r.fork(); r.startEmptyChild() }, 4)
	for _, kind := range []check.Kind{check.WrongAnswer, check.DoubleCharge, check.OverAdmitted, check.WrongUsage} {
		wantFound(t, kind, lostState)
	}
	noFork := run((*recording).startEmptyChild, 3+4)
	wantFound(t, check.SplitKey, noFork)
	wantFound(t, check.DoubleCharge, noFork)
	wantFound(t, check.TimeWentBack, run(func(r *recording) { r.ops["last"].Answer.Commit.TimeNS += 1e9; r.fork() }, 3+4))
}

func TestAfterASplitOnlyAForgottenDenialIsDecidedAnew(t *testing.T) {
	run := func(split func(r *recording), isDenied bool, after time.Duration) check.Violations {
		r := record(t)
		upgrade := fsm.EncodeTick(r.tick())
		header.SetFormat(upgrade, 6)
		r.apply(upgrade)
		r.put("brief", "strict", api.Limit{Algorithm: "token_bucket", Rate: 1, Per: api.Duration(time.Second), Burst: 1})
		take := func(name, id string) {
			r.send(name, &check.Op{Kind: wire.Take, Policy: "brief", Key: "k", Cost: 1, RequestID: id})
		}
		if isDenied {
			take("another", "")
		}
		take("first attempt", "again")
		split(r)
		r.now += int64(after)
		take("retry", "again")
		r.Replicas = []*check.Replica{{Entries: r.log}}
		return check.Check(r.Input)
	}
	testutil.Must(t, run((*recording).fork, true, 2*time.Second).Err())

	forgetAll := func(r *recording) { r.fork(); r.startEmptyChild() }
	wantFound(t, check.DoubleCharge, run(forgetAll, true, 0))
	wantFound(t, check.DoubleCharge, run(forgetAll, false, 2*time.Second))
}

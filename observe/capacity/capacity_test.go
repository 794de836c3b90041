package capacity

import (
	"fmt"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

const mib = 1 << 20

type sizes = map[string]fsm.PolicySize

func size(buckets, usage, refunds int) fsm.PolicySize {
	all := buckets + usage + refunds
	return fsm.PolicySize{Memory: ledger.Memory{Bytes: all * mib, Usage: usage * mib, Refunds: refunds * mib}}
}

// newFacts returns two shards with 100 MiB and room for 50 keys each. The policies are named p0, p1 and so on.
func newFacts(t *testing.T, policies int, shards ...sizes) *Facts {
	commands := []catalogfsm.Command{{Init: &catalogfsm.Init{
		ClusterID: "c", SlotMap: api.EvenSlotMap(2), BucketMemory: 200 * mib, Format: 5, Secret: make([]byte, 16),
	}}}
	for i := range policies {
		doc, errs := policydoc.Parse([]byte("{limits: [{rate: 1, per: 1h}], max_keys: 100}"), fmt.Sprint("p", i))
		testutil.Equal(t, "errors in the policy", len(errs), 0)
		commands = append(commands, catalogfsm.Command{PutPolicy: &catalogfsm.PutPolicy{Policy: doc}})
	}
	if policies > 1 {
		deny := api.Override{Key: "k", Action: api.ActionDeny}
		commands = append(commands, catalogfsm.Command{PutOverride: &catalogfsm.PutOverride{Policy: "p1", Override: deny}})
	}
	m := catalogfsm.New()
	for i, cmd := range commands {
		entry, err := catalogfsm.Encode(1, cmd)
		testutil.Must(t, err)
		_, err = m.Apply(uint64(i+1), entry)
		testutil.Must(t, err)
	}
	f := &Facts{View: m.View()}
	for i, policies := range shards {
		s := Shard{ID: uint32(i + 1), Stats: fsm.Stats{Slots: api.Slots / 2, MaxCallerMemory: 1000}, Policies: policies}
		for _, size := range policies {
			s.BucketMemory += size.Bytes
		}
		f.Shards = append(f.Shards, s)
	}
	return f
}

// wantWarning expects one warning with all parts, or none if there are no parts.
func wantWarning(t *testing.T, f *Facts, parts ...string) {
	t.Helper()
	got := Assess(f).Warnings
	if len(got) != min(1, len(parts)) {
		t.Fatalf("got the warnings %q, want %q", got, parts)
	}
	testutil.Contains(t, "the warning", fmt.Sprint(got), parts...)
}

func TestTheWarningNamesThePolicyThatHoldsTheMemory(t *testing.T) {
	want := func(shard sizes, parts ...string) {
		t.Helper()
		wantWarning(t, newFacts(t, 2, nil, shard), parts...)
	}
	want(sizes{"p0": size(39, 0, 0)})
	want(sizes{"p0": size(20, 10, 10)}, "p0 has used over 80%", "for buckets", "bucket-memory 400MiB'")
	want(sizes{"p0": size(2, 30, 0), "p1": size(20, 0, 0)}, "p0 has used over 80%", "for usage")
	want(sizes{"p0": size(2, 0, 0), "p1": size(1, 9, 100)},
		"p1 has used up", "for refunds", "too little for policy p0", "bucket-memory 800MiB'")
	want(sizes{"old:anonymous": size(0, 45, 0)}, "'rlstore policy delete old --purge'")

	many := sizes{"p0": size(3, 0, 0)}
	for i := range 39 {
		many[fmt.Sprint("q", i)] = size(2, 0, 0)
	}
	want(many, "p0 has the largest part")
}

func TestTheAdviceSuitsTheFullestShardAndTheSmallestNode(t *testing.T) {
	f := newFacts(t, 1, sizes{"p0": size(41, 0, 0)}, sizes{"p0": size(70, 0, 0)})
	for memory, advice := range map[int64]string{
		8000: "bucket-memory 800MiB']",
		1600: "bucket-memory 400MiB']",
		1000: "bucket-memory 250MiB' for now, and give each node 3200MiB",
		800:  "rejected; give each node 3200MiB",
	} {
		f.NodeMemory = map[string]int64{"small": memory * mib, "large": 1 << 40, "unknown": 0}
		wantWarning(t, f, "p0 has used up", advice)
	}
}

func TestOtherLimitsWarnBeforeTheyRefuse(t *testing.T) {
	wantWarning(t, newFacts(t, 1, sizes{"p0": {Keys: 39, PooledKeys: 100}}))
	wantWarning(t, newFacts(t, 1, sizes{"p0": {Keys: 40}}), "80% of its max_keys")
	wantWarning(t, newFacts(t, 1, sizes{"p0": {Keys: 50}}), "p0 has reached its max_keys")
	wantWarning(t, newFacts(t, 8000), "80% of the 10000 policies")

	f := newFacts(t, 0, nil)
	for used, parts := range map[int][]string{399: nil, 400: {"over 40%", "request ids"}, 499: {"has used half"}} {
		f.Shards[0].CallerMemory = used
		wantWarning(t, f, parts...)
	}
}

func TestTheWarningAboutOverridesNamesTheLargestPolicy(t *testing.T) {
	view := newFacts(t, 3).View
	overrides := view.Counts()[1]
	overrides.Max = 1
	r := Report{Fills: map[string]float64{}}
	r.checkCatalog(view, overrides)
	testutil.Contains(t, "the warnings", fmt.Sprint(r.Warnings), "p1 has the most")
}

package catalogfsm

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func deny(policy, key string, ttl api.Duration) Command {
	o := api.Override{Key: key, Action: api.ActionDeny, TTL: ttl}
	return Command{PutOverride: &PutOverride{Policy: policy, Override: o}}
}

func TestAViewKnowsWhatHasChanged(t *testing.T) {
	m := catalogWith(t, nil)
	editsOf := func(commands ...Command) string {
		old := m.View()
		for _, cmd := range commands {
			applyNext(t, m, m.timestamp+1, cmd)
		}
		if edits := m.View().EditsSince(old); edits != nil {
			return fmt.Sprint(edits)
		}
		return "anything"
	}
	network := Command{EditOverrides: &EditOverrides{Policy: "p", Put: denials("k", "network 10.0.0.0/8")}}
	create := Command{PutPolicy: &PutPolicy{Policy: testPolicy(t, "new", 1)}}
	testutil.Equal(t, "keys", editsOf(deny("p", "b", 1), deny("p", "a", 0), deny("p", "b", 1)), "[{p [a b]}]")
	testutil.Equal(t, "an expiry", editsOf(Command{Expire: &Expire{}}), "[{p [b]}]")
	testutil.Equal(t, "a removal", editsOf(Command{DeleteOverride: &DeleteOverride{Policy: "p", Key: "a"}}), "[{p [a]}]")
	testutil.Equal(t, "a pattern", editsOf(deny("p", "a", 0), deny("p", "a*", 0)), "[{p []}]")
	testutil.Equal(t, "a network", editsOf(network), "[{p []}]")
	testutil.Equal(t, "two policies", editsOf(deny("p", "c", 0), create), "[{new []} {p [c]}]")
	testutil.Equal(t, "a deletion", editsOf(Command{DeletePolicy: &DeletePolicy{Name: "new"}}), "[{new []}]")
	testutil.Equal(t, "no limits", editsOf(deny("missing", "a", 0), Command{RemoveMember: &RemoveMember{ID: "n"}}), "[]")
	testutil.Equal(t, "enforcement", editsOf(Command{SetEnforcement: &SetEnforcement{Enforcement: "off"}}), "anything")
	testutil.Equal(t, "the format", editsOf(Command{SetFormat: &SetFormat{Format: 4}}), "anything")

	old := m.View()
	applyNext(t, m, 0, deny("p", "d", 0))
	testutil.Equal(t, "a snapshot has no edits", restart(t, m).View().EditsSince(old) == nil, true)
	fillOverrides(t, m, "p", maxRecentEdits)
	testutil.Equal(t, "old edits are forgotten", m.View().EditsSince(old) == nil, true)
	testutil.Equal(t, "later keys", editsOf(deny("p", "e", 0)), "[{p [e]}]")
}

// fillOverrides gives a policy n overrides that share three sets of limits.
func fillOverrides(t testing.TB, m *Machine, policy string, n int) {
	plans := [][]api.Limit{testPolicy(t, "p", 10).Limits, testPolicy(t, "p", 20).Limits, testPolicy(t, "p", 30).Limits}
	for from := 0; from < n; from += 1000 {
		edit := &EditOverrides{Policy: policy, Note: Note{Author: "ann", At: "2026-12-27T10:00:00Z"}}
		for i := from; i < min(n, from+1000); i++ {
			edit.Put = append(edit.Put, api.Override{Key: fmt.Sprint("customer:", i), Limits: plans[i%len(plans)]})
		}
		testutil.Equal(t, "filling", applyNext(t, m, 0, Command{EditOverrides: edit}).Err, nil)
	}
}

// catalogOfSize returns a catalog in format 4 whose policy p has all its overrides.
func catalogOfSize(t testing.TB, policies, overrides int) *Machine {
	m := catalogWith(t, nil)
	applyNext(t, m, 0, Command{SetFormat: &SetFormat{Format: 4}})
	doc := testPolicy(t, "p", 1)
	for i := range policies {
		doc.Name = fmt.Sprint("policy-", i)
		applyNext(t, m, 0, Command{PutPolicy: &PutPolicy{Policy: doc}})
	}
	fillOverrides(t, m, "p", overrides)
	return m
}

// editCosts makes n edits of each kind, each with what a node does after it. It returns what one costs.
func editCosts(t testing.TB, m *Machine, n int) (took map[string]time.Duration, allocated map[string]uint64) {
	took, allocated = map[string]time.Duration{}, map[string]uint64{}
	docs := []api.Policy{testPolicy(t, "policy-0", 2), testPolicy(t, "policy-0", 3), testPolicy(t, "new", 1)}
	for kind, command := range map[string]func(i int) Command{
		"override": func(i int) Command { return deny("p", fmt.Sprint("customer:", i*7919%1000), api.Duration(time.Hour)) },
		"edit":     func(i int) Command { return Command{PutPolicy: &PutPolicy{Policy: docs[i%2]}} },
		"create": func(i int) Command {
			if i%2 == 1 {
				return Command{DeletePolicy: &DeletePolicy{Name: "new"}}
			}
			return Command{PutPolicy: &PutPolicy{Policy: docs[2]}}
		},
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		start := time.Now()
		for i := range n {
			old := m.View()
			res := applyNext(t, m, 0, command(i))
			v := m.View()
			page := v.Policy("p").OverrideList("customer:5", 1, v.NextExpiry()).Overrides
			if res.Err != nil || len(v.EditsSince(old)) != 1 || v.Policy("p").LimitsFor(page[0].Key) == nil {
				t.Fatalf("%s %d: %+v", kind, i, res)
			}
		}
		took[kind] = time.Since(start) / time.Duration(n)
		runtime.ReadMemStats(&after)
		allocated[kind] = (after.TotalAlloc - before.TotalAlloc) / uint64(n)
	}
	return took, allocated
}

func TestAnEditDoesNotCopyTheCatalog(t *testing.T) {
	_, small := editCosts(t, catalogOfSize(t, 40, 1000), 100)
	_, large := editCosts(t, catalogOfSize(t, 2000, 20_000), 100)
	for kind := range small {
		if large[kind] > 2*small[kind] {
			t.Errorf("%s: allocates %d bytes in a small catalog, but %d in a large one", kind, small[kind], large[kind])
		}
	}
}

// BenchmarkEditCost reports how many times as long an edit takes with 9,000 policies and a million overrides as with 10
// and 1,000.
func BenchmarkEditCost(b *testing.B) {
	small, large := catalogOfSize(b, 10, 1000), catalogOfSize(b, 9000, 1_000_000)
	inSmall, inLarge := map[string]time.Duration{}, map[string]time.Duration{}
	const edits = 200
	for b.Loop() {
		s, _ := editCosts(b, small, edits)
		l, _ := editCosts(b, large, edits)
		for kind := range s {
			inSmall[kind] += s[kind]
			inLarge[kind] += l[kind]
		}
	}
	for kind := range inSmall {
		b.ReportMetric(float64(inLarge[kind])/float64(inSmall[kind]), kind+"-ratio")
		b.ReportMetric(float64(inLarge[kind].Microseconds())/float64(b.N), kind+"-µs")
	}
}

// BenchmarkLargeSnapshot writes and loads a catalog with a million overrides.
func BenchmarkLargeSnapshot(b *testing.B) {
	const overrides = 1_000_000
	m := catalogOfSize(b, 0, overrides)
	var memory runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&memory)
	file := takeSnapshot(b, m)
	b.Run("write", func(b *testing.B) {
		for b.Loop() {
			takeSnapshot(b, m)
		}
		b.ReportMetric(float64(len(file))/overrides, "file-B/override")
		b.ReportMetric(float64(memory.HeapAlloc)/overrides, "heap-B/override")
	})
	b.Run("load", func(b *testing.B) {
		for b.Loop() {
			loadSnapshot(b, file)
		}
	})
}

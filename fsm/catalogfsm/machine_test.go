package catalogfsm

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/security/access"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// randomCommand returns a random command. It uses few names, so that commands often collide.
func randomCommand(t testing.TB, rng *rand.Rand, restoreID uint64) Command {
	name := fmt.Sprintf("p%d", rng.IntN(4))
	var match *uint64
	if rng.IntN(3) == 0 {
		n := rng.Uint64N(12)
		match = &n
	}
	switch rng.IntN(32) {
	case 0:
		return Command{Init: &Init{ClusterID: name, SlotMap: api.EvenSlotMap(1 + rng.Uint32N(6))}}
	case 1, 2:
		condition := Condition{IfRevision: match, IfExists: rng.IntN(4) == 0}
		return Command{DeletePolicy: &DeletePolicy{Name: name, Condition: condition}}
	case 3:
		return Command{RemoveMember: &RemoveMember{ID: name}}
	case 4, 5, 6, 7, 8:
		o := api.Override{Key: randomPattern(rng), Limits: testPolicy(t, "p", 1+rng.IntN(2)).Limits}
		if rng.IntN(2) == 0 {
			o.TTL = api.Duration(time.Second)
		}
		return Command{PutOverride: &PutOverride{Policy: name, Override: o,
			Condition: Condition{IfRevision: match}, Note: Note{Author: "a"}}}
	case 9, 10, 11:
		return Command{DeleteOverride: &DeleteOverride{Policy: name, Key: randomPattern(rng)}}
	case 12, 13:
		return Command{Expire: &Expire{}}
	case 14:
		return Command{SetEnforcement: &SetEnforcement{Enforcement: enforcements[rng.IntN(len(enforcements))]}}
	case 15, 16, 17:
		return Command{PutToken: &PutToken{
			Token: testToken(name, api.Roles[rng.IntN(len(api.Roles))], fmt.Sprint(rng.IntN(9))),
			TTL:   api.Duration(rng.IntN(2)) * api.Duration(time.Second),
		}}
	case 18, 19:
		return Command{RevokeToken: &RevokeToken{Name: name}}
	case 20:
		return Command{SetAuth: &SetAuth{Enabled: rng.IntN(2) == 0}}
	case 21:
		return Command{SetSettings: &SetSettings{api.Settings{BucketMemory: api.Bytes(1+rng.IntN(2)) << 30}}}
	case 22:
		format := uint8(1 + rng.IntN(int(header.Newest)))
		return Command{SetFormat: &SetFormat{Format: format, Secret: access.NewReceiptSecret(format)}}
	case 23:
		return Command{BeginRestore: &BeginRestore{}}
	case 24, 25:
		backup, _ := sampleCatalog(t)
		return Command{AddRestoreChunk: &AddRestoreChunk{ID: restoreID, Data: takeSnapshot(t, backup)}}
	case 26:
		tokens := []*RestoreTokens{nil, {}}[rng.IntN(2)]
		return Command{FinishRestore: &FinishRestore{ID: restoreID, Replace: rng.IntN(4) > 0, Tokens: tokens}}
	default:
		return Command{PutPolicy: &PutPolicy{
			Policy:    testPolicy(t, name, 1+rng.IntN(2)),
			Condition: Condition{IfRevision: match, IfExists: rng.IntN(6) == 0, IfMissing: rng.IntN(6) == 0},
		}}
	}
}

func TestCatalogsWithTheSameLogAreEqual(t *testing.T) {
	seed := testutil.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	a, b := New(), New()
	var views []*View        // as they were published,
	var lists [][]api.Policy // and what they listed then
	index := uint64(0)
	for range 400 {
		index += 1 + rng.Uint64N(3)
		cmd := randomCommand(t, rng, a.View().pendingRestore.id)
		if rng.IntN(4) == 0 {
			cmd.By = &Credential{TokenHash: testToken("", "", fmt.Sprint(rng.IntN(9))).Hash}
		}
		entry := encode(t, rng.Uint64N(4_000_000_000), cmd)
		ra, errA := a.Apply(index, entry)
		rb, errB := b.Apply(index, bytes.Clone(entry))
		if errA != nil || errB != nil {
			t.Fatal(errA, errB)
		}
		if !reflect.DeepEqual(ra, rb) {
			t.Fatalf("index %d: the results differ: %+v and %+v", index, ra, rb)
		}
		file := takeSnapshot(t, a)
		if !bytes.Equal(file, takeSnapshot(t, b)) {
			t.Fatalf("index %d: the states differ", index)
		}
		if rng.IntN(4) == 0 {
			b = loadSnapshot(t, file)
		}
		views, lists = append(views, a.View()), append(lists, a.View().Documents())
	}
	for i := range views {
		if !reflect.DeepEqual(views[i].Documents(), lists[i]) {
			t.Fatalf("view %d has changed since it was published", i)
		}
	}
}

func TestAnUnknownEntryFailsAndChangesNothing(t *testing.T) {
	limits := `,"limits":[{"name":"x","algorithm":"token_bucket","rate":1,"per":"1s","burst":1}],` +
		`"on_unavailable":"closed","enforcement":"enforce"`
	command := func(json string) []byte { return rawEntry(1, entryKind, json) }
	putPolicy := func(fields string) []byte { return command(`{"put_policy":{"policy":{` + fields + limits + `}}}`) }
	cases := map[string]struct {
		entry []byte
		says  string
	}{
		"a newer version":    {rawEntry(99, 64, `{"delete_policy":{"name":"a"}}`), "format 99"},
		"a newer kind":       {rawEntry(1, 75, `{}`), "kind 75"},
		"a shard's entry":    {rawEntry(1, 3, ""), "kind 3"},
		"a newer field":      {command(`{"delete_policy":{"name":"a","if_unused":true}}`), "if_unused"},
		"a newer mode":       {putPolicy(`"name":"a","mode":"leased"`), "leased"},
		"no body":            {command(``), "malformed"},
		"two bodies":         {command(`{"delete_policy":{"name":"a"}}{}`), "after the end of the JSON"},
		"not JSON":           {command(`name: a`), "malformed"},
		"a new enforcement":  {command(`{"set_enforcement":{"enforcement":"maybe"}}`), "maybe"},
		"a keyless override": {command(`{"put_override":{"name":"a","override":{"key":"","limits":[]}}}`), `policy ""`},
		"a broken slot map":  {command(`{"init":{"cluster_id":"c","slot_map":{"version":1,"ranges":[]}}}`), "covers 0"},
		"a node without id":  {command(`{"remove_member":{"id":""}}`), "not the id of a member"},
		"a nameless policy":  {putPolicy(`"mode":"strict"`), `policy ""`},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			m := New()
			good := encode(t, 1, Command{PutPolicy: &PutPolicy{Policy: testPolicy(t, "a", 1)}})
			_, err := m.Apply(1, good)
			testutil.Must(t, err)
			before := m.View()
			_, err = m.Apply(2, c.entry)
			if err == nil || !strings.Contains(err.Error(), c.says) || !strings.Contains(err.Error(), "log index 2") {
				t.Errorf("got error %v, want it to mention %q and the index", err, c.says)
			}
			if m.View() != before {
				t.Error("the entry had an effect")
			}
		})
	}
}

func TestAnEntryIsAppliedOnce(t *testing.T) {
	m, entries := sampleCatalog(t)
	if _, err := m.Apply(uint64(len(entries)), entries[0]); err == nil {
		t.Error("an entry was applied twice")
	}
}

func TestTheCatalogIsBounded(t *testing.T) {
	full := emptyView()
	for i := range maxPolicies {
		doc := testPolicy(t, fmt.Sprintf("p%d", i), 1)
		full.storePolicy(doc, noExceptions, history{})
	}
	m := New()
	m.view.Store(full)
	put := func(name string) *api.Problem {
		return applyNext(t, m, 1, Command{PutPolicy: &PutPolicy{Policy: testPolicy(t, name, 2)}}).Err
	}
	if p := put("one-more"); p == nil || p.Code != api.InvalidRequest || !strings.Contains(p.Detail, "10000") {
		t.Errorf("one policy too many: got %v, want an invalid request that names the bound", p)
	}
	testutil.Equal(t, "an edit", put("p7"), nil)
	applyNext(t, m, 1, Command{DeletePolicy: &DeletePolicy{Name: "p7"}})
	testutil.Equal(t, "a new policy after a deletion", put("one-more"), nil)
}

func TestOldRemovedNodesAreForgotten(t *testing.T) {
	m := New()
	for i := range maxRemoved + 2 {
		applyNext(t, m, 1, Command{RemoveMember: &RemoveMember{ID: fmt.Sprintf("n%d", i)}})
	}
	v := restart(t, m).View()
	testutil.Equal(t, "removed nodes", len(v.RemovedMembers), maxRemoved)
	testutil.Equal(t, "n1 is removed", v.IsRemoved("n1"), false)
	testutil.Equal(t, "n2 is removed", v.IsRemoved("n2"), true)
	testutil.Equal(t, "the last node is removed", v.IsRemoved(fmt.Sprintf("n%d", maxRemoved+1)), true)
}

// A recovered catalog keeps its policies, and the remaining node may be a member again.
func TestRecoverKeepsThePolicies(t *testing.T) {
	m, _ := sampleCatalog(t)
	before := m.View()
	removed := before.RemovedMembers[0]
	_, err := m.Recover(Recovery{ClusterID: "new", Revision: before.Revision + 100, MemberID: removed})
	testutil.Must(t, err)
	v := restart(t, m).View()
	testutil.Equal(t, "cluster id", v.ClusterID, "new")
	testutil.Equal(t, "revision", v.Revision, before.Revision+100+LostRevisions)
	testutil.Equal(t, "the node is still removed", v.IsRemoved(removed), false)
	testutil.Equal(t, "policies", v.PolicyCount(), before.PolicyCount())
}

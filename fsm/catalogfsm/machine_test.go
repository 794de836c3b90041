package catalogfsm

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/policy"
)

// parsed returns a normalized policy with one limit.
func parsed(t testing.TB, name string, rate int) api.Policy {
	t.Helper()
	p, errs := policy.Parse(fmt.Appendf(nil, "limits: [{rate: %d, per: 1s}]", rate), name)
	if len(errs) > 0 {
		t.Fatal(policy.Problem(errs))
	}
	return p
}

func encode(t testing.TB, stamp uint64, cmd Command) []byte {
	t.Helper()
	e, err := Encode(stamp, cmd)
	if err != nil {
		t.Fatal(err)
	}
	return e
}

func snapshotOf(t testing.TB, c *Machine) []byte {
	t.Helper()
	var b bytes.Buffer
	capture := c.Capture()
	defer capture.Release()
	if n, err := capture.WriteTo(&b); err != nil || n != int64(b.Len()) {
		t.Fatalf("wrote %d bytes, says %d: %v", b.Len(), n, err)
	}
	return b.Bytes()
}

func restored(t testing.TB, file []byte) *Machine {
	t.Helper()
	c := New()
	if err := c.Restore(bytes.NewReader(file)); err != nil {
		t.Fatal(err)
	}
	return c
}

// TestScenarios runs the transcripts in testdata/scenarios. Commands:
//
//	stamp DURATION               sets the stamp of the next entries; may go back
//	init CLUSTER VERSION SHARDS
//	put NAME RATE [match=REVISION|any|none]
//	delete NAME [match=REVISION|any]
//	remove NODE
//	override POLICY KEY RATE [ttl=DURATION] [match=REVISION|any]
//	clear POLICY KEY             removes an override
//	token NAME ROLE SECRET [ttl=DURATION] [namespace=NAMESPACE]
//	revoke NAME
//	auth on|off
//	by node|root|nobody|SECRET   who asks for the next commands
//	tokens
//	expire
//	enforce enforce|shadow|off
//	sets POLICY KEY...           the limits of these keys
//	overrides POLICY
//	history POLICY
//	at POLICY REVISION           the document as of this revision
//	route SLOT...
//	list
//	restart                      snapshot, and restore into a new machine
func TestScenarios(t *testing.T) {
	datadriven.Walk(t, "testdata/scenarios", func(t *testing.T, path string) {
		s := &scenario{c: New()}
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			s.t = t
			return s.run(d)
		})
	})
}

func token(name string, role api.Role, secret string) Token {
	hash := sha256.Sum256([]byte(secret))
	return Token{Token: api.Token{Name: name, Role: role}, Hash: hash[:]}
}

// randomCommand returns commands that often change the same things.
func randomCommand(t testing.TB, rng *rand.Rand) Command {
	name := fmt.Sprintf("p%d", rng.IntN(4))
	var match *uint64
	if rng.IntN(3) == 0 {
		n := rng.Uint64N(12)
		match = &n
	}
	switch rng.IntN(26) {
	case 20, 21, 22:
		return Command{PutToken: &PutToken{
			Token: token(name, api.Roles[rng.IntN(len(api.Roles))], fmt.Sprint(rng.IntN(9))), TTL: api.Duration(rng.IntN(2)) * api.Duration(time.Second),
		}}
	case 23, 24:
		return Command{RevokeToken: &RevokeToken{Name: name}}
	case 25:
		return Command{SetAuth: &SetAuth{Enabled: rng.IntN(2) == 0}}
	case 9, 10, 11, 12, 13:
		o := api.Override{Key: randomPattern(rng), Limits: parsed(t, "p", 1+rng.IntN(2)).Limits}
		if rng.IntN(2) == 0 {
			o.TTL = api.Duration(time.Second)
		}
		return Command{PutOverride: &PutOverride{Policy: name, Override: o, IfMatch: match, Note: Note{Author: "a"}}}
	case 14, 15, 16:
		return Command{DeleteOverride: &DeleteOverride{Policy: name, Key: randomPattern(rng)}}
	case 17, 18:
		return Command{Expire: &Expire{}}
	case 19:
		return Command{SetEnforcement: &SetEnforcement{Enforcement: enforcements[rng.IntN(len(enforcements))]}}
	case 8:
		return Command{RemoveMember: &RemoveMember{ID: name}}
	case 0:
		return Command{Init: &Init{ClusterID: name, SlotMap: api.EvenSlotMap(1 + rng.Uint32N(6))}}
	case 1, 2:
		return Command{DeletePolicy: &DeletePolicy{Name: name, IfMatch: match, AnyMatch: rng.IntN(4) == 0}}
	default:
		return Command{PutPolicy: &PutPolicy{
			Policy: parsed(t, name, 1+rng.IntN(2)), IfMatch: match, AnyMatch: rng.IntN(6) == 0, NoneMatch: rng.IntN(6) == 0,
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
		entry := encode(t, rng.Uint64N(4_000_000_000), randomCommand(t, rng))
		ra, errA := a.Apply(index, entry)
		rb, errB := b.Apply(index, bytes.Clone(entry))
		if errA != nil || errB != nil {
			t.Fatal(errA, errB)
		}
		if !reflect.DeepEqual(ra, rb) {
			t.Fatalf("index %d: %+v and %+v", index, ra, rb)
		}
		file := snapshotOf(t, a)
		if !bytes.Equal(file, snapshotOf(t, b)) {
			t.Fatalf("index %d: the states differ", index)
		}
		if rng.IntN(4) == 0 {
			b = restored(t, file)
		}
		views, lists = append(views, a.View()), append(lists, a.View().List())
	}
	for i := range views {
		if !reflect.DeepEqual(views[i].List(), lists[i]) {
			t.Fatalf("view %d has changed since it was published", i)
		}
	}
}

// testLog is a catalog with some content, and its entries.
func testLog(t testing.TB) (*Machine, [][]byte) {
	revision := uint64(3)
	entries := [][]byte{
		encode(t, 5, Command{Init: &Init{ClusterID: "c", SlotMap: api.EvenSlotMap(3)}}),
		encode(t, 6, Command{PutPolicy: &PutPolicy{Policy: parsed(t, "b", 1), NoneMatch: true}}),
		encode(t, 7, Command{PutPolicy: &PutPolicy{Policy: parsed(t, "ns/a", 2), AnyMatch: false}}),
		encode(t, 8, Command{DeletePolicy: &DeletePolicy{Name: "ns/a", IfMatch: &revision}}),
		encode(t, 9, Command{PutPolicy: &PutPolicy{Policy: parsed(t, "a", 3)}}),
		encode(t, 9, Command{RemoveMember: &RemoveMember{ID: "n3"}}),
		encode(t, 9, Command{PutOverride: &PutOverride{Policy: "a", Override: api.Override{
			Key: "vip:*", Limits: parsed(t, "a", 30).Limits, Reason: "they pay", TTL: api.Duration(time.Second),
		}, Note: Note{Author: "ann", At: "2026-11-24T23:00:00Z"}}}),
		encode(t, 9, Command{PutOverride: &PutOverride{Policy: "a", Override: api.Override{Key: "k", Limits: parsed(t, "a", 31).Limits}}}),
		encode(t, 10, Command{DeleteOverride: &DeleteOverride{Policy: "a", Key: "k"}}),
		encode(t, 11, Command{SetEnforcement: &SetEnforcement{Enforcement: "shadow", Note: Note{Reason: "a trial"}}}),
		encode(t, 12, Command{Expire: &Expire{}}),
		encode(t, 13, Command{PutToken: &PutToken{Token: token("ci", api.RoleWrite, "1"), TTL: api.Duration(time.Second)}}),
		encode(t, 13, Command{PutToken: &PutToken{Token: token("gone", api.RoleTake, "2")}}),
		encode(t, 14, Command{RevokeToken: &RevokeToken{Name: "gone"}}),
		encode(t, 15, Command{SetAuth: &SetAuth{Enabled: true}}),
	}
	c := New()
	for i, e := range entries {
		res, err := c.Apply(uint64(i+1), e)
		if err != nil {
			t.Fatal(err)
		}
		if res.Err != nil {
			t.Fatal(res.Err)
		}
	}
	return c, entries
}

// sealed returns an entry with a valid checksum and any content.
func sealed(version, kind uint8, body string) []byte {
	e := append(header.Begin(nil, kind), body...)
	e[0] = version
	header.Seal(e, 0)
	return e
}

func TestAnUnknownEntryStopsTheMachine(t *testing.T) {
	limits := `"limits":[{"name":"x","algorithm":"token_bucket","rate":1,"per":"1s","burst":1}],"on_unavailable":"closed","enforcement":"enforce"`
	cases := map[string]struct {
		entry []byte
		says  string
	}{
		"a newer version":     {sealed(2, 64, `{"delete_policy":{"name":"a"}}`), "format 2"},
		"a newer kind":        {sealed(1, 75, `{}`), "kind 75"},
		"a shard's entry":     {sealed(1, 3, ""), "kind 3"},
		"a newer field":       {sealed(1, 64, `{"delete_policy":{"name":"a","if_unused":true}}`), "if_unused"},
		"a newer mode":        {sealed(1, 64, `{"put_policy":{"policy":{"name":"a","mode":"leased",`+limits+`}}}`), "leased"},
		"no body":             {sealed(1, 64, ``), "malformed"},
		"two bodies":          {sealed(1, 64, `{"delete_policy":{"name":"a"}}{}`), "after the end of the JSON"},
		"not JSON":            {sealed(1, 64, `name: a`), "malformed"},
		"an unknown switch":   {sealed(1, 64, `{"set_enforcement":{"enforcement":"maybe"}}`), "maybe"},
		"a keyless override":  {sealed(1, 64, `{"put_override":{"name":"a","override":{"key":"","limits":[]}}}`), `policy ""`},
		"a broken slot map":   {sealed(1, 64, `{"init":{"cluster_id":"c","slot_map":{"version":1,"ranges":[]}}}`), "covers 0"},
		"an anonymous node":   {sealed(1, 64, `{"remove_member":{"id":""}}`), "not the id of a member"},
		"an anonymous policy": {sealed(1, 64, `{"put_policy":{"policy":{"mode":"strict",`+limits+`}}}`), `policy ""`},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			m := New()
			good := encode(t, 1, Command{PutPolicy: &PutPolicy{Policy: parsed(t, "a", 1)}})
			if _, err := m.Apply(1, good); err != nil {
				t.Fatal(err)
			}
			before := m.View()
			_, err := m.Apply(2, c.entry)
			if err == nil || !strings.Contains(err.Error(), c.says) || !strings.Contains(err.Error(), "log index 2") {
				t.Errorf("error %v; it should say %q and the index", err, c.says)
			}
			if _, err := m.Apply(3, good); err == nil {
				t.Error("it applied an entry after the error")
			}
			if _, err := m.Capture().WriteTo(io.Discard); err == nil {
				t.Error("it wrote a snapshot after the error")
			}
			if m.View() != before {
				t.Error("the entry had an effect")
			}
		})
	}
}

func TestAnEntryIsAppliedOnce(t *testing.T) {
	c, entries := testLog(t)
	if _, err := c.Apply(uint64(len(entries)), entries[0]); err == nil {
		t.Error("an entry was applied twice")
	}
}

func TestEncodeRejectsCommandsThatWouldStopTheMachine(t *testing.T) {
	raw := parsed(t, "a", 1)
	raw.Limits[0].Burst = 0
	later := parsed(t, "a", 1)
	later.Mode = "soft"
	holes := api.SlotMap{Version: 1, Ranges: []api.SlotRange{{From: 1, To: api.Slots - 1, Shard: 1}}}
	for name, cmd := range map[string]Command{
		"nothing":            {},
		"two at once":        {PutPolicy: &PutPolicy{Policy: parsed(t, "a", 1)}, DeletePolicy: &DeletePolicy{Name: "a"}},
		"defaults left out":  {PutPolicy: &PutPolicy{Policy: raw}},
		"a later mode":       {PutPolicy: &PutPolicy{Policy: later}},
		"no name":            {DeletePolicy: &DeletePolicy{}},
		"no node":            {RemoveMember: &RemoveMember{}},
		"a node's long id":   {RemoveMember: &RemoveMember{ID: strings.Repeat("n", maxMemberID+1)}},
		"no cluster id":      {Init: &Init{SlotMap: api.EvenSlotMap(1)}},
		"no override's key":  {PutOverride: &PutOverride{Policy: "a", Override: api.Override{Limits: parsed(t, "a", 1).Limits}}},
		"no override's name": {PutOverride: &PutOverride{Override: api.Override{Key: "k", Limits: parsed(t, "a", 1).Limits}}},
		"an override's mark": {PutOverride: &PutOverride{Policy: "a", Override: api.Override{Key: "k", Limits: parsed(t, "a", 1).Limits, Revision: 3}}},
		"a long reason":      {SetEnforcement: &SetEnforcement{Enforcement: "off", Note: Note{Reason: strings.Repeat("x", api.MaxReason+1)}}},
		"no such switch":     {SetEnforcement: &SetEnforcement{Enforcement: "on"}},
		"no slot map":        {Init: &Init{ClusterID: "c"}},
		"a slot map's holes": {Init: &Init{ClusterID: "c", SlotMap: holes}},
	} {
		if _, err := Encode(1, cmd); err == nil {
			t.Errorf("%s: encoded", name)
		}
	}
}

func TestTheCatalogIsBounded(t *testing.T) {
	full := &View{Policies: map[string]*Policy{}}
	for i := range maxPolicies {
		doc := parsed(t, fmt.Sprintf("p%d", i), 1)
		full.Policies[doc.Name] = &Policy{Doc: doc, Set: policy.Resolve(&doc)}
	}
	c := New()
	c.view.Store(full)
	for i, step := range []struct {
		cmd Command
		err error
	}{
		{Command{PutPolicy: &PutPolicy{Policy: parsed(t, "one-more", 1)}}, api.NewProblem(api.InvalidRequest, "")},
		{Command{PutPolicy: &PutPolicy{Policy: parsed(t, "p7", 2)}}, nil},
		{Command{DeletePolicy: &DeletePolicy{Name: "p7"}}, nil},
		{Command{PutPolicy: &PutPolicy{Policy: parsed(t, "one-more", 1)}}, nil},
	} {
		res, err := c.Apply(uint64(i+1), encode(t, 1, step.cmd))
		if err != nil {
			t.Fatal(err)
		}
		switch {
		case step.err == nil && res.Err != nil:
			t.Errorf("step %d: %v", i, res.Err)
		case step.err != nil && (!errors.Is(res.Err, step.err) || !strings.Contains(res.Err.Detail, strconv.Itoa(maxPolicies))):
			t.Errorf("step %d: %v, want %v that names the bound", i, res.Err, step.err)
		}
	}
}

func TestOldRemovedNodesAreForgotten(t *testing.T) {
	c := New()
	for i := range maxRemoved + 2 {
		entry := encode(t, 1, Command{RemoveMember: &RemoveMember{ID: fmt.Sprintf("n%d", i)}})
		if _, err := c.Apply(uint64(i+1), entry); err != nil {
			t.Fatal(err)
		}
	}
	v := restored(t, snapshotOf(t, c)).View()
	if len(v.Removed) != maxRemoved || v.IsRemoved("n1") || !v.IsRemoved("n2") || !v.IsRemoved(fmt.Sprintf("n%d", maxRemoved+1)) {
		t.Errorf("%d are remembered, from %s on", len(v.Removed), v.Removed[0])
	}
}

package catalogfsm

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// testPolicy returns a normalized policy with one limit.
func testPolicy(t testing.TB, name string, rate int) api.Policy {
	t.Helper()
	p, errs := policydoc.Parse(fmt.Appendf(nil, "limits: [{rate: %d, per: 1s}]", rate), name)
	if len(errs) > 0 {
		t.Fatal(policydoc.Problem(errs))
	}
	return p
}

func encode(t testing.TB, timestamp uint64, cmd Command) []byte {
	t.Helper()
	e, err := Encode(timestamp, cmd)
	testutil.Must(t, err)
	return e
}

// applyNext applies a command as the next entry of the log.
func applyNext(t testing.TB, m *Machine, timestamp uint64, cmd Command) *Result {
	t.Helper()
	res, err := m.Apply(m.index+1, encode(t, timestamp, cmd))
	testutil.Must(t, err)
	return res
}

func takeSnapshot(t testing.TB, m *Machine) []byte {
	t.Helper()
	var b bytes.Buffer
	capture := m.Capture()
	defer capture.Release()
	if n, err := capture.WriteTo(&b); err != nil || n != int64(b.Len()) {
		t.Fatalf("WriteTo wrote %d bytes, but returned %d, %v", b.Len(), n, err)
	}
	return b.Bytes()
}

func loadSnapshot(t testing.TB, file []byte) *Machine {
	t.Helper()
	m := New()
	testutil.Must(t, m.LoadSnapshot(bytes.NewReader(file)))
	return m
}

// restart returns a machine that has loaded m's snapshot, and checks that nothing was lost.
func restart(t testing.TB, m *Machine) *Machine {
	t.Helper()
	file := takeSnapshot(t, m)
	m = loadSnapshot(t, file)
	if !bytes.Equal(takeSnapshot(t, m), file) {
		t.Fatal("the restarted machine's snapshot differs from the original")
	}
	return m
}

func testToken(name string, role api.Role, secret string) Token {
	hash := sha256.Sum256([]byte(secret))
	return Token{Token: api.Token{Name: name, Role: role}, Hash: hash[:]}
}

// sampleCatalog returns a populated catalog and the entries that built it.
func sampleCatalog(t testing.TB) (*Machine, [][]byte) {
	limits := testPolicy(t, "a", 30).Limits
	vip := api.Override{Key: "vip:*", Limits: limits, Reason: "they pay", TTL: api.Duration(time.Second)}
	m := New()
	var entries [][]byte
	for i, cmd := range []Command{
		{Init: &Init{ClusterID: "c", SlotMap: api.EvenSlotMap(3)}},
		{PutPolicy: &PutPolicy{Policy: testPolicy(t, "b", 1), Condition: Condition{IfMissing: true}}},
		{PutPolicy: &PutPolicy{Policy: testPolicy(t, "ns/a", 2)}},
		{DeletePolicy: &DeletePolicy{Name: "ns/a", Condition: Condition{IfRevision: new(uint64(3))}}},
		{PutPolicy: &PutPolicy{Policy: testPolicy(t, "a", 3)}},
		{RemoveMember: &RemoveMember{ID: "n3"}},
		{PutOverride: &PutOverride{Policy: "a", Override: api.Override{Key: "k", Limits: limits}}},
		{DeleteOverride: &DeleteOverride{Policy: "a", Key: "k"}},
		{PutOverride: &PutOverride{Policy: "a", Override: vip, Note: Note{Author: "ann", At: "2026-11-24T23:00:00Z"}}},
		{SetEnforcement: &SetEnforcement{Enforcement: "shadow", Note: Note{Reason: "a trial"}}},
		{Expire: &Expire{}},
		{PutToken: &PutToken{Token: testToken("ci", api.RoleWrite, "1"), TTL: api.Duration(time.Second)}},
		{PutToken: &PutToken{Token: testToken("gone", api.RoleTake, "2")}},
		{RevokeToken: &RevokeToken{Name: "gone"}},
		{SetAuth: &SetAuth{Enabled: true}},
	} {
		entries = append(entries, encode(t, uint64(i), cmd))
		if res := applyNext(t, m, uint64(i), cmd); res.Err != nil {
			t.Fatal(res.Err)
		}
	}
	return m, entries
}

// rawEntry returns an entry with a valid checksum and arbitrary content.
func rawEntry(version, kind uint8, body string) []byte {
	e := append(header.Begin(nil, kind), body...)
	e[0] = version
	return header.Seal(e, 0)
}

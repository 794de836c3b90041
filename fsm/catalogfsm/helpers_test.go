package catalogfsm

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/testutil"
)

// testPolicy returns a normalized policy with one limit.
func testPolicy(t testing.TB, name string, rate int) api.Policy {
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

// applyNext applies a command as the next entry of the log.
func applyNext(t testing.TB, m *Machine, stamp uint64, cmd Command) *Result {
	t.Helper()
	res, err := m.Apply(m.index+1, encode(t, stamp, cmd))
	if err != nil {
		t.Fatal(err)
	}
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

func testToken(name string, role api.Role, secret string) Token {
	hash := sha256.Sum256([]byte(secret))
	return Token{Token: api.Token{Name: name, Role: role}, Hash: hash[:]}
}

// sampleCatalog returns a populated catalog and the entries that built it.
func sampleCatalog(t testing.TB) (*Machine, [][]byte) {
	revision := uint64(3)
	entries := [][]byte{
		encode(t, 5, Command{Init: &Init{ClusterID: "c", SlotMap: api.EvenSlotMap(3)}}),
		encode(t, 6, Command{PutPolicy: &PutPolicy{Policy: testPolicy(t, "b", 1), NoneMatch: true}}),
		encode(t, 7, Command{PutPolicy: &PutPolicy{Policy: testPolicy(t, "ns/a", 2)}}),
		encode(t, 8, Command{DeletePolicy: &DeletePolicy{Name: "ns/a", IfMatch: &revision}}),
		encode(t, 9, Command{PutPolicy: &PutPolicy{Policy: testPolicy(t, "a", 3)}}),
		encode(t, 9, Command{RemoveMember: &RemoveMember{ID: "n3"}}),
		encode(t, 9, Command{PutOverride: &PutOverride{Policy: "a", Override: api.Override{
			Key: "vip:*", Limits: testPolicy(t, "a", 30).Limits, Reason: "they pay", TTL: api.Duration(time.Second),
		}, Note: Note{Author: "ann", At: "2026-11-24T23:00:00Z"}}}),
		encode(t, 9,
			Command{PutOverride: &PutOverride{Policy: "a", Override: api.Override{Key: "k", Limits: testPolicy(t, "a", 31).Limits}}}),
		encode(t, 10, Command{DeleteOverride: &DeleteOverride{Policy: "a", Key: "k"}}),
		encode(t, 11, Command{SetEnforcement: &SetEnforcement{Enforcement: "shadow", Note: Note{Reason: "a trial"}}}),
		encode(t, 12, Command{Expire: &Expire{}}),
		encode(t, 13, Command{PutToken: &PutToken{Token: testToken("ci", api.RoleWrite, "1"), TTL: api.Duration(time.Second)}}),
		encode(t, 13, Command{PutToken: &PutToken{Token: testToken("gone", api.RoleTake, "2")}}),
		encode(t, 14, Command{RevokeToken: &RevokeToken{Name: "gone"}}),
		encode(t, 15, Command{SetAuth: &SetAuth{Enabled: true}}),
	}
	m := New()
	for i, e := range entries {
		res, err := m.Apply(uint64(i+1), e)
		if err != nil {
			t.Fatal(err)
		}
		if res.Err != nil {
			t.Fatal(res.Err)
		}
	}
	return m, entries
}

// rawEntry returns an entry with a valid checksum and arbitrary content.
func rawEntry(version, kind uint8, body string) []byte {
	e := append(header.Begin(nil, kind), body...)
	e[0] = version
	header.Seal(e, 0)
	return e
}

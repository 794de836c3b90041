package catalogfsm

import (
	"slices"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// restartingCatalog restarts from its own snapshot after each command.
type restartingCatalog struct {
	t *testing.T
	m *Machine
}

func (r *restartingCatalog) apply(timestamp uint64, cmd Command) *Result {
	r.t.Helper()
	res := applyNext(r.t, r.m, timestamp, cmd)
	r.m = restart(r.t, r.m)
	return res
}

func TestARestoreReplacesPoliciesAndNothingElse(t *testing.T) {
	saved, _ := sampleCatalog(t)
	file := takeSnapshot(t, saved)
	r := &restartingCatalog{t: t, m: New()}
	r.apply(1, Command{Init: &Init{ClusterID: "new", SlotMap: api.EvenSlotMap(2)}})
	r.apply(1, Command{PutToken: &PutToken{Token: testToken("mine", api.RoleAdmin, "3")}})
	const revisions = 30 // more than the other catalog has
	for rate := range revisions {
		r.apply(1, Command{PutPolicy: &PutPolicy{Policy: testPolicy(t, "a", 1+rate)}})
	}

	abandoned := r.apply(1, Command{BeginRestore: &BeginRestore{}}).Revision
	id := r.apply(1, Command{BeginRestore: &BeginRestore{}}).Revision
	if res := r.apply(1, Command{AddRestoreChunk: &AddRestoreChunk{ID: abandoned}}); res.Err == nil {
		t.Error("an abandoned restore continues")
	}
	number := 0
	for chunk := range slices.Chunk(file, 1000) {
		for range 2 { // each chunk twice
			load := &AddRestoreChunk{ID: id, Number: number, Data: chunk}
			testutil.Equal(t, "the error of a chunk", r.apply(1, Command{AddRestoreChunk: load}).Err, nil)
		}
		number++
	}
	unforced := Command{FinishRestore: &FinishRestore{ID: id}}
	testutil.Equal(t, "the error without Replace", r.apply(1, unforced).Err, ErrNotEmpty)
	testutil.Equal(t, "the backup's policy without Replace", r.m.View().Policy("b"), nil)
	before := r.m.View().Revision
	hour := uint64(time.Hour) // of this catalog's own time
	finish := Command{FinishRestore: &FinishRestore{ID: id, Replace: true, Note: Note{Author: "ann"}}}
	if res := r.apply(hour, finish); res.Err != nil {
		t.Fatal(res.Err)
	}
	if res := r.apply(hour, finish); !res.Unchanged {
		t.Errorf("a retry returned %+v, want Unchanged", res)
	}

	v := r.m.View()
	testutil.Equal(t, "cluster id", v.ClusterID, "new")
	testutil.Equal(t, "tokens", len(v.tokens), 1)
	testutil.Equal(t, "auth", v.AuthEnabled, false)
	testutil.Equal(t, "enforcement", v.Enforcement.Enforcement, api.EnforcementEnforce)
	testutil.Equal(t, "restore id", v.LastRestoreID, id)
	if v.PolicyCount() != 2 {
		t.Fatalf("got the policies %v, want a and b", v.Documents())
	}
	for name, p := range v.Policies() {
		if p.Doc.Revision <= max(before, saved.View().Revision) {
			t.Errorf("%s has the old revision %d", name, p.Doc.Revision)
		}
		changes, old := p.Revisions(), saved.View().Policy(name).Revisions()
		if changes[0].Change != api.PolicyRestored || changes[0].Author != "ann" || len(changes) != len(old)+1 {
			t.Errorf("%s has the history %+v, want the old one plus a restore by ann", name, changes)
		}
	}
	// The override's TTL was one second, of which 6 ns had passed at the backup.
	if got, want := v.NextExpiry(), hour+uint64(time.Second)-6; got != want {
		t.Errorf("the override expires at %d, want %d", got, want)
	}
}

func TestAnUnfinishedRestoreExpires(t *testing.T) {
	r := &restartingCatalog{t: t, m: New()}
	id := r.apply(1, Command{BeginRestore: &BeginRestore{}}).Revision
	r.apply(1, Command{AddRestoreChunk: &AddRestoreChunk{ID: id, Data: []byte("x")}})
	r.apply(restoreTimeout, Command{Expire: &Expire{}})
	if r.m.View().PendingRestoreID() != id {
		t.Error("the restore has expired early")
	}
	r.apply(restoreTimeout+1, Command{Expire: &Expire{}})
	if v := r.m.View(); v.PendingRestoreID() != 0 || v.pendingRestore.chunks != nil {
		t.Error("the restore has not expired")
	}
	if res := r.apply(restoreTimeout+1, Command{FinishRestore: &FinishRestore{ID: id, Replace: true}}); res.Err == nil {
		t.Error("the restore has finished after it expired")
	}
}

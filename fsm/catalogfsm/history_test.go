package catalogfsm

import (
	"fmt"
	"slices"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

func TestTheHistoryIsBounded(t *testing.T) {
	limits := make([]api.Limit, policy.MaxLimits)
	var h history
	for n := range 50 {
		h = h.with(&api.PolicyRevision{Revision: uint64(2 * n), Document: &api.Policy{Limits: limits[:1]}})
		h = h.withOverrideChange(overrideChange{PolicyRevision: &api.PolicyRevision{Revision: uint64(2*n + 1)}})
	}
	testutil.Equal(t, "documents", len(h.documents), maxRevisions)
	testutil.Equal(t, "override changes", len(h.overrides), maxRevisions)
	for n := range 50 {
		h = h.with(&api.PolicyRevision{Revision: uint64(1000 + n), Document: &api.Policy{Limits: limits}})
	}
	if got, want := len(h.documents), 1+maxPastLimits/policy.MaxLimits; got != want {
		t.Errorf("got %d long documents, want %d", got, want)
	}
}

func TestManualChangesOutliveTheReloadsOfAList(t *testing.T) {
	for format, wantManual := range map[uint8]int{formats.BulkChanges.Since() - 1: 0, formats.BulkChanges.Since(): 20} {
		m := catalogWith(t, nil)
		apply := func(cmd Command) { testutil.Equal(t, "the problem", applyNext(t, m, m.timestamp+1, cmd).Err, nil) }
		apply(Command{SetFormat: &SetFormat{Format: format, Secret: make([]byte, 16)}})
		for i := range maxRevisions + 5 {
			apply(deny("p", fmt.Sprint("manual", i), 0))
		}
		beforeLoads := m.View().Revision
		var keys []string
		for day := range maxManualEdit + 2*maxRevisions {
			keys = append(keys, fmt.Sprint("listed", day)) // so each reload changes only one
			if len(keys) > maxManualEdit {
				apply(Command{EditOverrides: &EditOverrides{Policy: "p", Put: denials(keys...)}})
			}
		}
		for i := range maxRevisions {
			batch := denials(keys...)
			batch[i].TTL = 1
			batch[i].Action = api.ActionBan
			apply(Command{EditOverrides: &EditOverrides{Policy: "p", Put: batch}})
			apply(Command{Expire: &Expire{}})
		}
		p := restart(t, m).View().Policy("p")
		isManual := func(r api.PolicyRevision) bool { return r.Document == nil && r.Revision <= beforeLoads }
		others := slices.DeleteFunc(p.Revisions(), isManual)
		testutil.Equal(t, fmt.Sprint("manual changes in format ", format), len(p.Revisions())-len(others), wantManual)
		testutil.Equal(t, "the document and the latest changes", len(others), 1+maxRevisions)
		testutil.Equal(t, "a removal may hide in the gap",
			p.history.mayHaveRemoved(api.OverrideID{Key: "gone"}, beforeLoads), true)
	}
}

package catalogfsm

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// describeKeys returns the action, the rate and the billing day of each key of the recorded log with bans.
func describeKeys(m *Machine) string {
	var all []string
	for _, key := range []string{"deep", "contract", "leaving", "suspended", "evil:1", "10.1.2.3", "lifted"} {
		p := m.View().Policy("q")
		set := cmp.Or(p.LimitsFor(key), p.Set)
		action := []string{"", "allow ", "deny "}[set.Action]
		all = append(all, fmt.Sprintf("%s%d/%d", action, set.Limits[0].Rate, set.Limits[0].StartsOn))
	}
	return strings.Join(all, ", ")
}

func TestBansAndLayersSurviveRestartsRestoresAndRecoveries(t *testing.T) {
	file := []byte(testutil.ReadFile(t, "testdata/format5_bans.snap"))
	for name, begin := range map[string]func(r *restartingCatalog) (now uint64){
		"a restart": func(r *restartingCatalog) uint64 {
			r.m = loadSnapshot(t, file)
			return 0
		},
		"a recovery": func(r *restartingCatalog) uint64 {
			r.m = loadSnapshot(t, file)
			_, err := r.m.Recover(Recovery{ClusterID: "new", Format: 5, PolicyRevisions: map[string]uint64{"q": 999}})
			testutil.Must(t, err)
			return 0
		},
		"a restore into a cluster with another time": func(r *restartingCatalog) uint64 {
			const now = uint64(1000 * time.Hour)
			r.apply(1, Command{Init: &Init{ClusterID: "new", SlotMap: api.EvenSlotMap(2), Format: 5, Secret: make([]byte, 16)}})
			id := r.apply(now, Command{BeginRestore: &BeginRestore{}}).Revision
			r.apply(now, Command{AddRestoreChunk: &AddRestoreChunk{ID: id, Data: file}})
			testutil.Equal(t, "the error of the restore", r.apply(now, Command{FinishRestore: &FinishRestore{ID: id}}).Err, nil)
			return now
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := &restartingCatalog{t: t, m: New()}
			now := begin(r)
			const others = "deny 5/21, deny 9/0, deny 5/0, 5/0"
			for _, step := range []struct {
				after time.Duration
				want  string
			}{
				{59 * time.Minute, "deny 9/17, deny 8/9, 9/3, "},
				{2*time.Hour + time.Minute, "deny 9/17, 8/9, 9/3, "},
				{3*time.Hour + time.Minute, "9/17, 8/9, 9/3, "},
				{241 * time.Hour, "9/17, 8/9, 7/3, "},
				{337 * time.Hour, "7/17, 8/9, 7/3, "},
			} {
				r.apply(now+uint64(step.after), Command{Expire: &Expire{}})
				testutil.Equal(t, fmt.Sprint("the keys after ", step.after), describeKeys(r.m), step.want+others)
			}
		})
	}
}

func TestASnapshotHasAllOfADeepStack(t *testing.T) {
	var e api.Explanation
	loadSnapshot(t, []byte(testutil.ReadFile(t, "testdata/format5_bans.snap"))).View().Policy("q").Explain("deep", 1, &e)
	var layers []string
	for o := e.Override; o != nil; o = o.Then {
		layers = append(layers, fmt.Sprintf("%s%s %s%s %v", o.Action, o.Plan, o.Author, o.Reason, time.Duration(o.ExpiresInMS*1e6)))
	}
	testutil.Equal(t, "the layers", strings.Join(layers, ", "), "allow ann 1h0m0s, deny unpaid 2h0m0s, pro  336h0m0s, free  0s")
}

func TestATemporaryBanBeneathAFilesSurvivesARestore(t *testing.T) {
	const later = uint64(1000 * time.Hour)
	saved, r := &restartingCatalog{t: t, m: New()}, &restartingCatalog{t: t, m: New()}
	for _, c := range []*restartingCatalog{saved, r} {
		c.apply(1, Command{Init: &Init{ClusterID: "c", SlotMap: api.EvenSlotMap(2), Format: 5, Secret: make([]byte, 16)}})
	}
	saved.apply(1, Command{PutPolicy: &PutPolicy{Policy: testPolicy(t, "p", 5)}})
	for _, ban := range []api.Override{{TTL: api.Duration(time.Hour)}, {FromFile: true}} {
		ban.Key, ban.Action = "k", api.ActionBan
		saved.apply(1, Command{EditOverrides: &EditOverrides{Policy: "p", Put: []api.Override{ban}}})
	}
	id := r.apply(later, Command{BeginRestore: &BeginRestore{}}).Revision
	r.apply(later, Command{AddRestoreChunk: &AddRestoreChunk{ID: id, Data: takeSnapshot(t, saved.m)}})
	r.apply(later, Command{FinishRestore: &FinishRestore{ID: id}})

	var e api.Explanation
	r.m.View().Policy("p").Explain("k", later, &e)
	testutil.Equal(t, "the rest of the temporary ban", e.Ban.Then.ExpiresInMS, time.Hour.Milliseconds())
}

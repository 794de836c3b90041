package backup

import (
	"testing"
	"time"

	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// Otherwise, its overrides would last up to a minute longer.
func TestTheTimeOfAnOldBackupCountsFromItsLastEntry(t *testing.T) {
	edited, catalog := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC), catalogfsm.New()
	doc, _ := policydoc.Parse([]byte("limits: [{rate: 1, per: 1s}]"), "p")
	put := &catalogfsm.PutPolicy{Policy: doc, Note: catalogfsm.Note{At: edited.Format(time.RFC3339)}}
	entry, err := catalogfsm.Encode(5, catalogfsm.Command{PutPolicy: put})
	testutil.Must(t, err)
	_, err = catalog.Apply(1, entry)
	testutil.Must(t, err)
	for saved, want := range map[time.Duration]time.Duration{0: 0, 40 * time.Second: time.Second, time.Hour: 59 * time.Minute} {
		got := time.Unix(0, timestampTime(catalog, edited.Add(saved).UnixNano())).Sub(edited)
		testutil.Equal(t, "the stamp of a backup after "+saved.String(), got, want)
	}
}

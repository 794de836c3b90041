package backup

import (
	"bytes"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/raftnode/group"
	"github.com/rlstore/rlstore/snapshot"
)

func TestAHistoryWithAnotherPolicysNameIsRejected(t *testing.T) {
	doc, _ := policydoc.Parse([]byte("limits: [{rate: 1, per: 1s}]"), "shop/api")
	entry, err := catalogfsm.Encode(1, catalogfsm.Command{PutPolicy: &catalogfsm.PutPolicy{Policy: doc}})
	testutil.Must(t, err)
	catalog := catalogfsm.New()
	res, err := catalog.Apply(1, entry)
	testutil.Must(t, err)
	inspect := func() error {
		var file bytes.Buffer
		w := snapshot.NewBackupWriter(&file, 1)
		testutil.Must(t, w.Add(group.CatalogID, catalog.Capture()))
		testutil.Must(t, w.Close())
		_, err := Inspect(&file)
		return err
	}
	testutil.Must(t, inspect())
	catalog.View().Policy("shop/api").DocumentAt(res.Policy.Revision).Name = "bank/api"
	if err := inspect(); err == nil || !strings.Contains(err.Error(), "bank/api") {
		t.Errorf("got %v, want an error about bank/api", err)
	}
}

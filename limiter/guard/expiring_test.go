package guard

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/security/access"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestATokenCausesAWarningWhileItIsUsedNearItsEnd(t *testing.T) {
	const day = 24 * time.Hour
	for life, notice := range map[time.Duration]time.Duration{30 * day: 6 * day, 365 * day: 14 * day} {
		synctest.Test(t, func(t *testing.T) {
			node := newTestNode(t)
			node.authEnabled = true
			hash := access.Hash("rls_cart")
			token := api.Token{Name: "cart", Role: api.RoleTake, CreatedAt: time.Now().Format(time.RFC3339)}
			put := &catalogfsm.PutToken{Token: catalogfsm.Token{Token: token, Hash: hash[:]}, TTL: api.Duration(life)}
			_, err := node.Change(catalogfsm.Command{PutToken: put})
			testutil.Must(t, err)
			var log strings.Builder
			g := New(node, nil)
			g.Logger = slog.New(slog.NewTextHandler(&log, nil))
			use := func() error { _, err := g.AdmitToken("rls_cart", "192.0.2.1:1"); return err }

			time.Sleep(life - notice - time.Minute)
			testutil.Must(t, use())
			time.Sleep(2 * time.Minute)
			testutil.Equal(t, "warnings after an early use", len(g.Warnings()), 0)
			testutil.Must(t, use())
			testutil.Equal(t, "the warning names the token", strings.Contains(g.Warnings()[0], "cart"), false)
			testutil.Equal(t, "the token", g.Expiring()[0].Name, "cart")
			time.Sleep(inUseFor)
			testutil.Equal(t, "warnings after its last use", len(g.Warnings()), 0)

			time.Sleep(notice)
			node.Tick()
			testutil.Equal(t, "the token in the catalog", node.CatalogView().Token(hash), nil)
			for range 2 {
				testutil.Equal[error](t, "the answer", use(), errInvalidToken)
			}
			testutil.Equal(t, "lines that name it", strings.Count(log.String(), "token=cart"), 2)
			testutil.Contains(t, "the log", log.String(), "expires soon", "has expired")
		})
	}
}

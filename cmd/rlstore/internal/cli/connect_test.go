package cli

import (
	"context"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/util/lookup"
)

// net/http reads the variables only once, so no test can set this by itself.
func TestMain(m *testing.M) {
	os.Setenv("NO_PROXY", "*")
	m.Run()
}

func TestASilentNameServerIsNamedAsTheCause(t *testing.T) {
	defer func(system *lookup.Names) { lookup.System = system }(lookup.System)
	synctest.Test(t, func(t *testing.T) {
		lookup.System = lookup.New(func(context.Context, string) ([]string, error) {
			<-t.Context().Done()
			return nil, t.Context().Err()
		})
		a := &App{globals: globals{Endpoints: []string{"http://limits.test:8101"}, Timeout: 5 * time.Second}}
		_, err := a.Connect(t.Context())
		testutil.Equal(t, "the error", ErrorText(err),
			"no response from http://limits.test:8101 (looking up limits.test: no name server has answered)\n"+
				"check this machine's name servers (DNS); if they are slow, raise --timeout")
	})
}

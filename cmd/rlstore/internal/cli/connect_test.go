package cli

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/spf13/pflag"

	"github.com/rlstore/rlstore/client"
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
		a := new(App)
		a.register(new(pflag.FlagSet))
		a.Endpoints = []string{"http://limits.test:8101"}
		_, err := a.Connect(t.Context())
		testutil.Equal(t, "the error", ErrorText(err),
			"no response from http://limits.test:8101 (looking up limits.test: no name server has answered)\n"+
				"check this machine's name servers (DNS); if they are slow, raise --timeout")
	})
}

func TestARejectedTokenIsReloadedOnlyForClientsThatSendOne(t *testing.T) {
	var received []string
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		received = append(received, r.Header.Get("Authorization"))
		w.WriteHeader(http.StatusUnauthorized)
	}))
	defer node.Close()
	a := new(App)
	a.register(new(pflag.FlagSet))
	a.tokenFile = filepath.Join(t.TempDir(), "token")
	save := func(token string) { testutil.Must(t, os.WriteFile(a.tokenFile, []byte(testutil.UTF16(token)), 0o600)) }
	save("old")
	withToken, err := a.NewClient([]string{node.URL})
	testutil.Must(t, err)
	defer withToken.Close()
	withoutToken, err := a.NewClient([]string{node.URL}, client.WithToken(""))
	testutil.Must(t, err)
	defer withoutToken.Close()

	save("new")
	withToken.Version(t.Context())
	withoutToken.Version(t.Context())
	testutil.Equal(t, "the tokens", fmt.Sprintf("%q", received), `["Bearer old" "Bearer new" ""]`)
}

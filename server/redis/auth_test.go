package redis_test

import (
	"fmt"
	"io"
	"net"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/limiter/guard"
	"github.com/rlstore/rlstore/server/redis"
)

// startingCatalog requires tokens, but can't check them yet.
type startingCatalog struct{ guard.Catalog }

func (startingCatalog) CatalogTime() uint64           { return 0 }
func (startingCatalog) AuthEnabled() bool             { return true }
func (startingCatalog) CatalogUsable() bool           { return false }
func (startingCatalog) CatalogView() *catalogfsm.View { return new(catalogfsm.View) }

func (startingCatalog) FreshCatalog() (*catalogfsm.View, error) {
	return nil, api.NewProblem(api.NoLeader, "starting")
}

func TestANodeThatCannotCheckATokenEndsTheConnection(t *testing.T) {
	g := guard.New(startingCatalog{}, nil)
	addr, _ := startServer(t, func(s *redis.Server) { s.Guard = g })
	for _, login := range []string{"AUTH rls_x", "HELLO 3 AUTH default rls_x"} {
		conn, err := net.Dial("tcp", addr)
		testutil.Must(t, err)
		fmt.Fprintf(conn, "%s\r\nRL.TAKE api k\r\n", login)
		got, _ := io.ReadAll(conn)
		conn.Close()
		testutil.Equal(t, "the replies after "+login, string(got), "-TRYAGAIN no-leader starting\r\n")
	}
	testutil.Equal(t, "the number of warnings", len(g.Warnings()), 0)
}

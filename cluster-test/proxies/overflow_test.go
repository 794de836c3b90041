//go:build check

package proxies

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

const smallPool = 6 // connections

// smallPoolEdits also keep checks pending while the nodes are frozen, and add an error page and a server that would
// allow a request if they answered the check.
var smallPoolEdits = []string{
	"max_conns=90;", "max_conns=1;",
	"max_conns=10 ", "max_conns=1 ",
	"1% rlstore_overflow;", "",
	"include rlstore/http.conf;", "server { listen 127.0.0.1:8090; return 200; } include rlstore/http.conf;",
	"proxy_connect_timeout 1s", "proxy_connect_timeout 1m",
	"proxy_read_timeout 6s", "proxy_read_timeout 1m",
	"listen 8080;", "listen 8080; error_page 401 418 502 503 =200 /ok; location = /ok { return 200; }",
}

func TestNginxLetsOneVisitorOpenOnlyAFewConnections(t *testing.T) {
	testutil.NeedProgram(t, "nginx")
	c := startCluster(t)
	for name, test := range map[string]func(*testing.T, *cluster){
		"a flood":         testAFloodWaitsForItsTurns,
		"a burst":         testChecksThatOverflowAreDecidedOnce,
		"a revoked token": testAnErrorPageDoesNotAnswerTheCheck,
		"light traffic":   testTheOverflowPoolStaysWarm,
	} {
		t.Run(name, func(t *testing.T) {
			defer signalAll(c, syscall.SIGCONT)
			test(t, c)
		})
	}
}

func startSmallPool(t *testing.T, c *cluster, edits ...string) (p *proxy, opened *atomic.Int64) {
	prog, opened := programs[0], new(atomic.Int64)
	prog.edits = slices.Concat(smallPoolEdits, edits)
	p, _ = startBehindRelays(t, c, prog, opened)
	return p, opened
}

func testAFloodWaitsForItsTurns(t *testing.T, c *cluster) {
	const sent, waiting = 50, 10
	// The first turn is immediate, and the second doesn't come during the test.
	p, opened := startSmallPool(t, c, "rate=1000r/s", "rate=1r/m", "burst=3000", fmt.Sprint("burst=", waiting))
	before := c.checks(t)
	signalAll(c, syscall.SIGSTOP)
	flood := sendAtOnce(t, newUser(p), sent)
	rejected := sent - smallPool - 1 - waiting
	testutil.Equal(t, "beyond the queue", tally(flood, rejected), fmt.Sprint(map[int]int{503: rejected}))

	other := sendAtOnce(t, newUser(p), 1)
	testutil.Eventually(t, "both visitors use the overflow pool", func() bool { return opened.Load() == smallPool+2 })
	signalAll(c, syscall.SIGCONT)
	testutil.Equal(t, "the other visitor", tally(other, 1), "map[200:1]")
	testutil.Equal(t, "the pending checks", tally(flood, smallPool+1), fmt.Sprint(map[int]int{200: smallPool + 1}))
	testutil.Equal(t, "checks", c.checks(t)-before, smallPool+2)
}

func testChecksThatOverflowAreDecidedOnce(t *testing.T, c *cluster) {
	p, opened := startSmallPool(t, c)
	setLimit(t, c, p, 60)
	signalAll(c, syscall.SIGSTOP)
	burst := sendAtOnce(t, newUser(p), 100)
	testutil.Eventually(t, "all checks are pending", func() bool { return opened.Load() >= 100 })
	signalAll(c, syscall.SIGCONT)
	testutil.Equal(t, "the statuses", tally(burst, 100), "map[200:60 429:40]")
}

func testAnErrorPageDoesNotAnswerTheCheck(t *testing.T, c *cluster) {
	p, _ := startSmallPool(t, c)
	testutil.Must(t, c.admin.RevokeToken(t.Context(), p.id))
	testutil.Eventually(t, "every node rejects the token", func() bool {
		return newUser(p).Statuses(request{}, 3) == "[503 503 503]"
	})
}

// Without TLS sessions to resume, the handshakes after a short stall would prolong it.
func testTheOverflowPoolStaysWarm(t *testing.T, c *cluster) {
	var opened atomic.Int64
	p, _ := startBehindRelays(t, c, programs[0], &opened)
	testutil.Eventually(t, "both pools have a connection to each node", func() bool {
		for range 50 {
			newUser(p).Send(request{})
		}
		return opened.Load() >= 2*int64(len(c.nodes))
	})
}

// sendAtOnce sends each request on its own connection. It delivers their statuses, or 0 for a missing response.
func sendAtOnce(t *testing.T, u user, n int) <-chan int {
	statuses := make(chan int, n)
	for range n {
		conn, err := u.Dial()
		testutil.Must(t, err)
		t.Cleanup(func() { conn.Close() })
		io.WriteString(conn, u.Text(request{}))
		go func() {
			res, err := http.ReadResponse(bufio.NewReader(conn), nil)
			if err != nil {
				statuses <- 0
				return
			}
			statuses <- res.StatusCode
		}()
	}
	return statuses
}

// tally counts the next n statuses.
func tally(statuses <-chan int, n int) string {
	counts := map[int]int{}
	for range n {
		counts[<-statuses]++
	}
	return fmt.Sprint(counts)
}

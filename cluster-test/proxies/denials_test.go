//go:build check

package proxies

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestHAProxyCachesOnlyTheDenialsOfAFlood(t *testing.T) {
	c, prog := startCluster(t), programNamed(t, "haproxy")
	p := startProxy(t, c, prog)
	for name, test := range map[string]func(*testing.T, *cluster, *proxy){
		"floods":          testAFloodCostsFewChecks,
		"other visitors":  testACachedDenialReachesNobodyElse,
		"IPv6":            testACachedDenialCoversOneIPv6Network,
		"Retry-After":     testAVisitorWhoWaitsIsCheckedAgain,
		"errors":          testOnlyDenialsAreCached,
		"twice the limit": testTwiceTheLimitLosesNothing,
	} {
		t.Run(name, func(t *testing.T) { test(t, c, p) })
	}
	t.Run("off", func(t *testing.T) {
		prog.edits = setenv("RLSTORE_CACHE_DENIALS off")
		p := startProxy(t, c, prog)
		setLimit(t, c, p, 1)
		before := c.checks(t)
		flood(t, newUser(p), request{})
		testutil.Equal(t, "checks", c.checks(t)-before, floodSize)
	})
}

func testAFloodCostsFewChecks(t *testing.T, c *cluster, p *proxy) {
	for limit, key := range map[string]string{
		"{rate: 5, per: 1h}":  strings.Repeat("k", 8000),
		"{rate: 60, per: 1m}": "",
		"{name: a, rate: 1, per: 1s}\n  - {name: b, rate: 5000, per: 1s}": rand.Text(),
	} {
		c.putLimit(t, p, limit)
		before := c.checks(t)
		responses := flood(t, newUser(p).WithKey(key), request{})
		testutil.Between(t, limit+": checks", c.checks(t)-before, 1, floodSize/4)
		for _, res := range slices.DeleteFunc(responses, response.Admitted) {
			lacksHeader := slices.ContainsFunc(denialHeaders, func(name string) bool { return res.Get(name) == "" })
			if res.Status != http.StatusTooManyRequests || lacksHeader {
				t.Fatalf("%s: a denial has the status %d and the headers %v", limit, res.Status, res.Header)
			}
		}
	}
}

var denialHeaders = []string{"Retry-After", "RateLimit", "RateLimit-Policy"}

func testACachedDenialCoversOneIPv6Network(t *testing.T, c *cluster, p *proxy) {
	prog := p.program
	prog.edits = []string{"bind :8080\n", "bind :8080\n  http-request set-src req.hdr_ip(Source)\n"}
	p = startProxy(t, c, prog)
	c.putLimit(t, p, "{rate: 1, per: 1h}")
	from := func(address string) response { return newUser(p).Send(headers("Source: " + address)) }

	const rotations = 400
	for flooder, neighbor := range map[string]string{
		"2001:db8:1:2:%x::1": "2001:db8:1:3:%x::1",
		"2001:db8::%x":       "2001:db8:0:1::%x",
		"::ffff:192.0.2.1":   "::ffff:192.0.2.2",
	} {
		nth := func(pattern string, n int) string { return strings.Replace(pattern, "%x", fmt.Sprintf("%x", n), 1) }
		testutil.Eventually(t, "most denials of "+flooder+" are cached", func() bool {
			before := c.checks(t)
			for n := range rotations {
				from(nth(flooder, n+1))
			}
			return c.checks(t)-before < rotations/2
		})
		for n := range 50 { // the count above has interrupted the flood
			from(nth(flooder, n+1))
		}
		testutil.Equal(t, "the status of "+neighbor, from(nth(neighbor, 1)).Status, 200)
	}
}

func testACachedDenialReachesNobodyElse(t *testing.T, c *cluster, p *proxy) {
	c.putPolicy(t, "other", "rate: 100", "rate: 1000000")
	prog := p.program
	prog.edits = []string{
		"lua.rlstore site,web", "lua.rlstore other if { path /other }\n  http-request lua.rlstore site,web unless { path /other }",
	}
	p = startProxy(t, c, prog)
	setLimit(t, c, p, 1)

	abuser := newUser(p)
	done := make(chan struct{})
	go func() {
		defer close(done)
		flood(t, abuser, request{})
	}()
	for floodIsOver := false; !floodIsOver; {
		select {
		case <-done:
			floodIsOver = true
		default:
		}
		testutil.Equal(t, "another address", newUser(p).Send(request{}).Status, 200)
		testutil.Equal(t, "another key", abuser.WithKey(rand.Text()).Send(request{}).Status, 200)
		testutil.Equal(t, "another policy", abuser.Send(request{Path: "/other"}).Status, 200)
	}
}

func testAVisitorWhoWaitsIsCheckedAgain(t *testing.T, c *cluster, p *proxy) {
	c.putLimit(t, p, "{rate: 60, per: 1m}")
	u := newUser(p)
	flood(t, u, request{})
	wait := 0
	testutil.Eventually(t, "a denial", func() bool {
		wait, _ = strconv.Atoi(u.Send(request{}).Get("Retry-After"))
		return wait > 0
	})
	time.Sleep(time.Duration(wait) * time.Second) // what the visitor does
	testutil.Equal(t, "after the wait", u.Send(request{}).Status, 200)
}

func testOnlyDenialsAreCached(t *testing.T, c *cluster, p *proxy) {
	setLimit(t, c, p, 1_000_000, "[secret:X-Api-Key, address]", "[secret:X-Api-Key]")
	for _, key := range []string{"", rand.Text()} {
		before := c.checks(t)
		responses := newUser(p).WithKey(key).Pipeline(request{}, 300)
		testutil.Equal(t, fmt.Sprintf("checks with the key %q", key), c.checks(t)-before, 300)
		testutil.Equal(t, "the last is admitted", responses[299].Admitted(), key != "")
	}
}

func testTwiceTheLimitLosesNothing(t *testing.T, c *cluster, p *proxy) {
	// These can't store what refills in a second, so any cached denial would waste tokens.
	for limit, rate := range map[string]int{
		"{rate: 1, per: 1s}":                              1,
		"{rate: 10, per: 1s, burst: 2}":                   10,
		"{rate: 100, per: 1s, burst: 10}":                 100,
		"{rate: 6000, per: 1m, burst: 10}":                100,
		"{algorithm: sliding_window, rate: 100, per: 1s}": 100,
		"{rate: 1000, per: 1s, burst: 100}":               1000,
	} {
		c.putLimit(t, p, limit)
		before := c.checks(t)
		sent, _ := sendSteadily(newUser(p), 2*rate, 2*time.Second)
		testutil.Equal(t, limit+": checks", c.checks(t)-before, sent)
	}

	c.putLimit(t, p, "{rate: 5, per: 1h}")
	testutil.Equal(t, "5 per hour", countAdmitted(newUser(p), request{}, 10), 5)

	// This one can, so after a cached second the visitor gets the tokens late.
	c.putLimit(t, p, "{rate: 50, per: 1s, burst: 500}")
	u := newUser(p)
	_, err := c.admin.Take(t.Context(), p.policy(), u.IP.String(), 500, client.Anonymous())
	testutil.Must(t, err)
	start := time.Now() // a full bucket doesn't refill, so the time before doesn't count
	_, served := sendSteadily(u, 100, 3*time.Second)
	testutil.Eventually(t, "the visitor gets all that has refilled", func() bool {
		refilled := int(50 * time.Since(start).Seconds())
		_, more := sendSteadily(u, 100, 100*time.Millisecond)
		served += more
		return served >= refilled-5
	})
}

// sendSteadily sends requests at no more than a rate. It doesn't catch up after a delay.
func sendSteadily(u user, perSecond int, d time.Duration) (sent, served int) {
	const senders = 8
	var admitted atomic.Int64
	var wg sync.WaitGroup
	turns := make(chan struct{})
	for range senders {
		wg.Go(func() {
			for range turns {
				if u.Send(request{}).Admitted() {
					admitted.Add(1)
				}
			}
		})
	}
	ticker := time.NewTicker(time.Second / time.Duration(perSecond))
	defer ticker.Stop()
	for end := time.Now().Add(d); time.Now().Before(end); sent++ {
		turns <- struct{}{}
		<-ticker.C
	}
	close(turns)
	wg.Wait()
	return sent, int(admitted.Load())
}

func TestAnEdgeKeepsAFloodFromTheNodes(t *testing.T) {
	c := startCluster(t)
	addr := process.FreeAddr()
	cmd := exec.Command(c.bin, "edge", "--http-addr", addr, "--tls-ca", c.certs+"/ca/ca.crt",
		"--endpoints", strings.Join(c.nodes.URLs(), ","))
	cmd.Env = []string{"RLSTORE_TOKEN=" + c.createToken(t, "edge", nil)}
	startLogged(t, cmd)
	const operations = `rlstore_entry_operations_sum`
	for _, prog := range programs {
		t.Run(prog.name, func(t *testing.T) {
			testutil.NeedProgram(t, prog.name)
			prog.edge = addr
			p := startProxy(t, c, prog)
			before := c.metric(t, operations)
			responses := flood(t, newUser(p), request{})
			testutil.Equal(t, "served", countServed(responses), 100)
			testutil.Between(t, "takes in the log", c.metric(t, operations)-before, 100, floodSize/4)
			testutil.Equal(t, "another visitor", newUser(p).Send(request{}).Admitted(), true)
		})
	}
}

const floodSize = 4000

func flood(t *testing.T, u user, r request) []response {
	const connections = 8
	responses := make([][]response, connections)
	var wg sync.WaitGroup
	for i := range responses {
		wg.Go(func() { responses[i] = u.Pipeline(r, floodSize/connections) })
	}
	wg.Wait()
	all := slices.Concat(responses...)
	testutil.Equal(t, "responses to the flood", len(all), floodSize)
	return all
}

func countServed(responses []response) int {
	return len(responses) - len(slices.DeleteFunc(responses, response.Admitted))
}

// putLimit replaces the limit of a proxy's policy. Nodes don't cache its denials.
func (c *cluster) putLimit(t *testing.T, p *proxy, limit string) {
	c.putPolicy(t, p.policy(), "{rate: 100, per: 1m}", limit, "remember_denials: 1s", "")
}

// checks returns the number of checks that the nodes have answered.
func (c *cluster) checks(t *testing.T) int {
	return c.metric(t, `rlstore_http_requests_total{route="check"`)
}

// metric returns the sum of all nodes' series that start with prefix.
func (c *cluster) metric(t *testing.T, prefix string) (sum int) {
	series := regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(prefix) + `\S* (\S+)$`)
	for _, n := range c.nodes {
		text, err := n.Metrics(t.Context())
		testutil.Must(t, err)
		for _, match := range series.FindAllSubmatch(text, -1) {
			value, err := strconv.ParseFloat(string(match[1]), 64)
			testutil.Must(t, err)
			sum += int(value)
		}
	}
	return sum
}

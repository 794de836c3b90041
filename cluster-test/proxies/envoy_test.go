//go:build check

package proxies

import (
	"crypto/rand"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/abuse"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/cluster-test/proxyrun"
	"github.com/rlstore/rlstore/internal/security/certs"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// The steps share one cluster, and the later ones take it apart.
func TestEnvoyWorksAsThePageSays(t *testing.T) {
	testutil.NeedProgram(t, "envoy")
	c := startCluster(t)
	_, err := c.admin.PutPolicyYAML(t.Context(), "llm-tokens",
		[]byte("limits: [{algorithm: fixed_window, rate: 1000, per: month, keep: 1}]"))
	testutil.Must(t, err)
	c.putPolicy(t, "web", "rate: 100", "rate: 2")
	service := startRateLimit(t, c)

	page := pageFile(t, "envoy.yaml")
	config := addItem(t, page, "- actions: [{remote_address", "Budget descriptors")
	config = addItem(t, config, "- name: ratelimit", "Local rate limit filter")
	envoy := startEnvoy(t, c, service, config)

	config = page[:strings.Index(page, "- name: ratelimit")] + page[strings.Index(page, "- name: router"):]
	config = addItem(t, config, "- name: router", "Check filter")
	config = addItem(t, config, "- name: app", "Check cluster")
	direct := startEnvoy(t, c, service, replace(t, config, "TOKEN", c.createToken(t, "direct", nil)))

	billed := func(user string) (sum int64) {
		list, err := c.admin.Usage(t.Context(), api.UsageQuery{Policy: "llm-tokens", Key: user})
		testutil.Must(t, err)
		for _, row := range list.Usage {
			sum += row.Used
		}
		return sum
	}
	spend := func(user string) request { return headers("X-User: "+user, "X-Cost: 600") }
	exhaust := func(t *testing.T, user string) (served int64) {
		testutil.Eventually(t, "the budget runs out", func() bool {
			res := newUser(envoy).Send(spend(user))
			if res.Admitted() {
				served += 600
			}
			return res.Status == http.StatusTooManyRequests
		})
		return served
	}

	t.Run("odd bytes", func(t *testing.T) {
		testutil.Equal(t, "admitted", countAdmitted(newUser(envoy), headers("X-User: \xff"), 105), 100)
		exhaust(t, "caf\xe9")
		for _, other := range []string{"caf\xe8", "caf%E9", "caf?", "café", "caf\uFFFD"} {
			testutil.Equal(t, fmt.Sprintf("%q", other), newUser(envoy).Send(spend(other)).Status, http.StatusOK)
		}
	})
	t.Run("only what is served is billed", func(t *testing.T) {
		served := exhaust(t, "ann")
		testutil.Equal(t, "admitted later", countAdmitted(newUser(envoy), spend("ann"), 10), 0)
		testutil.Eventually(t, "all is billed", func() bool { return billed("ann") >= served })
		testutil.Equal(t, "billed", billed("ann"), served)
	})
	t.Run("canceled charges are billed", func(t *testing.T) {
		hasty := startEnvoy(t, c, service, replace(t,
			addItem(t, page, "- actions: [{remote_address", "Budget descriptors"), " timeout: 1s", " timeout: 0.2s"))
		signalAll(c, syscall.SIGSTOP)
		var users sync.WaitGroup
		for range 4 {
			users.Go(func() { testutil.Equal(t, "served", newUser(hasty).Send(spend("bob")).Admitted(), true) })
		}
		users.Wait()
		newUser(hasty).Statuses(request{}, 2) // these outlast the timeouts of the charges
		signalAll(c, syscall.SIGCONT)
		testutil.Eventually(t, "all is billed", func() bool { return billed("bob") >= 4*600 })
		testutil.Equal(t, "billed", billed("bob"), 4*600)
	})
	t.Run("checks", func(t *testing.T) {
		waitUntilEachUserPasses(t, direct)
		for _, trick := range []string{"none", "forged address", "query", "deny_status=200", "token", "body"} {
			testutil.Equal(t, trick, newUser(direct).Statuses(tricks[trick], 3), "[200 200 429]")
		}
		key := rand.Text()
		testutil.Contains(t, "RateLimit", newUser(direct).WithKey(key).Send(request{}).Get("RateLimit"), ";r=1")
		testutil.Equal(t, "from elsewhere", newUser(direct).WithKey(key).Statuses(request{}, 2), "[200 429]")
	})
	t.Run("killed leader", func(t *testing.T) {
		u := newUser(envoy)
		before := countAdmitted(u, request{}, 50)
		c.nodes.MustLeader(t, 1).Proc.Kill()
		// On a busy machine, an election can outlast the timeout of a few requests.
		testutil.Between(t, "admitted", before+countAdmitted(u, request{}, 80), 100, 105)
		waitUntilEachUserPasses(t, direct)
		testutil.Equal(t, "checks", newUser(direct).Statuses(request{}, 3), "[200 200 429]")
	})
	t.Run("the local limit holds in an outage", func(t *testing.T) {
		service.Kill()
		for range 2 {
			start := time.Now()
			admitted := countAdmitted(newUser(envoy), request{}, 400)
			refilled := int(time.Since(start)/(300*time.Millisecond)) + 1
			testutil.Between(t, "admitted", admitted, 200, min(200+refilled, 399))
		}
	})
}

func signalAll(c *cluster, s syscall.Signal) {
	for _, n := range c.nodes {
		n.Proc.Signal(s)
	}
}

func countAdmitted(u user, r request, times int) int {
	return strings.Count(u.Statuses(r, times), "200")
}

// waitUntilEachUserPasses waits until several requests in a row are allowed by rlstore, and not by a failure mode.
func waitUntilEachUserPasses(t *testing.T, p *proxy) {
	t.Helper()
	testutil.Eventually(t, "Envoy reaches rlstore", func() bool {
		for range 6 {
			res := newUser(p).Send(request{})
			if !res.Admitted() || res.Get("RateLimit")+res.Get("X-RateLimit-Limit") == "" {
				return false
			}
		}
		return true
	})
}

// addItem inserts a block of the page into a list, before the first item with some start.
func addItem(t *testing.T, config, start, block string) string {
	return proxyrun.AddItem(config, start, pageFile(t, block))
}

type rateLimit struct {
	*process.Process
	addr string
}

func startRateLimit(t *testing.T, c *cluster) rateLimit {
	dir, addr := t.TempDir(), process.FreeAddr()
	rules := addItem(t, pageFile(t, "config/site.yaml"), "- key", "Budget rule")
	testutil.Must(t, os.Mkdir(dir+"/config", 0o700))
	testutil.Must(t, os.WriteFile(dir+"/config/site.yaml", []byte(replace(t, rules, "minute", "year")), 0o600))
	testutil.Must(t, certs.CreateNode(c.certs, "service", "rlstore", []string{"ratelimit"}))
	_, port, _ := net.SplitHostPort(addr)
	cmd := exec.Command(c.bin, "ratelimit")
	cmd.Env = []string{
		"RLSTORE_ENDPOINTS=" + strings.Join(c.nodes.URLs(), ","), "RLSTORE_TLS_CA=" + c.certs + "/ca/ca.crt",
		"RLSTORE_TOKEN=" + c.createToken(t, "envoy", nil), "RUNTIME_ROOT=" + dir, "DISABLE_STATS=true",
		"HOST=127.0.0.1", "PORT=0", "DEBUG_HOST=127.0.0.1", "DEBUG_PORT=0", "GRPC_HOST=127.0.0.1", "GRPC_PORT=" + port,
		"GRPC_SERVER_USE_TLS=true", "GRPC_SERVER_TLS_CERT=" + c.certs + "/service/tls.crt",
		"GRPC_SERVER_TLS_KEY=" + c.certs + "/service/tls.key",
	}
	return rateLimit{startLogged(t, cmd), addr}
}

func startEnvoy(t *testing.T, c *cluster, service rateLimit, config string) *proxy {
	p := &proxy{addr: process.FreeAddr()}
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header()["X-Tokens"] = r.Header["X-Cost"]
		abuse.Echo(w, r)
	}))
	t.Cleanup(app.Close)
	args := proxyrun.EnvoyArguments(config, map[string]string{
		"0.0.0.0:10000": p.addr, "127.0.0.1:3000": app.Listener.Addr().String(), "ratelimit:8081": service.addr,
		"rlstore-1:8101": c.nodes[0].HTTP, "rlstore-2:8101": c.nodes[1].HTTP, "rlstore-3:8101": c.nodes[2].HTTP,
	}, c.certs+"/ca")
	if out, err := exec.Command("envoy", append(args, "--mode", "validate")...).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	startLogged(t, exec.Command("envoy", args...))
	waitUntilEachUserPasses(t, p)
	return p
}

// startLogged runs a program until the test ends, and shows its output after a failure.
func startLogged(t *testing.T, cmd *exec.Cmd) *process.Process {
	log := t.TempDir() + "/log"
	running, err := process.Start(cmd, log)
	testutil.Must(t, err)
	t.Cleanup(func() {
		running.Kill()
		if t.Failed() {
			t.Logf("the log of %s starts with:\n%.3000s", cmd.Args[0], testutil.ReadFile(t, log))
		}
	})
	return running
}

//go:build check

package proxies

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// quickJVM turns off the optimizing compiler, which only slows down a short run.
const quickJVM = "-XX:TieredStopAtLevel=1"

// springRoutes are limited by Spring's own limiter, and by the page's PolicyLimiter.
var springRoutes = []string{"/script", "/policy"}

// The steps share one gateway, because it is slow to start. On a busy machine, any take can outlast the page's
// timeouts, and the gateway then allows its request. So the steps repeat what rlstore hasn't decided.
func TestSpringWorksAsThePageSays(t *testing.T) {
	for _, name := range []string{"mvn", "java", "javac", "haproxy", redisServer()} {
		testutil.NeedProgram(t, name)
	}
	c := startCluster(t)
	c.putPolicy(t, "web", "rate: 100", "rate: 2")
	otherRedis := startRedis(t)
	g := startGateway(t, c, otherRedis.Options().Addr)

	step := func(name string, test func(*testing.T)) {
		if !t.Run(name, test) {
			t.FailNow() // each later step would poll for minutes
		}
	}
	step("limits", func(t *testing.T) {
		g.exhaustNewKey(t, "/script", "")
		g.exhaustNewKey(t, "/take", "")
		key := g.exhaustNewKey(t, "/policy", "")
		testutil.Equal(t, "has Retry-After", g.decide(t, "/policy", key).Get("Retry-After") != "", true)
		testutil.Eventually(t, "RL.TAKE finds the same bucket", func() bool {
			status := g.get("/take", key).Status
			testutil.Equal(t, "allowed", status == http.StatusOK, false)
			return status == http.StatusTooManyRequests
		})
	})
	step("a route without a policy", func(t *testing.T) {
		testutil.Equal(t, "status", g.decide(t, "/typo", "k").Status, http.StatusInternalServerError)
	})
	step("odd keys", func(t *testing.T) {
		long, wide := strings.Repeat("x", 2000), strings.Repeat("😀", 125)
		for _, route := range springRoutes {
			for _, prefix := range []string{long, long, wide, "\x00", "\n", "\x7f", "\u0085", "caf\xe9", `"\*`} {
				g.exhaustNewKey(t, route, prefix)
			}
			g.decide(t, route, "")
		}
	})
	step("only sessions and caches are in Redis", func(t *testing.T) {
		count := func(pattern string) int { return len(otherRedis.Keys(t.Context(), pattern).Val()) }
		testutil.Equal(t, "status", g.get("/store", "").Status, http.StatusOK)
		testutil.Eventually(t, "Redis has the session", func() bool { return count("spring:session:*") > 0 })
		testutil.Eventually(t, "Redis has the cache", func() bool { return count("pages::*") > 0 })
		testutil.Equal(t, "buckets in Redis", count("request_rate_limiter*"), 0)
	})
	step("a crowd reuses the connections", func(t *testing.T) {
		for _, route := range springRoutes {
			testutil.EventuallyOK(t, route+" limits a crowd", func() error {
				g.opened.Store(0)
				admitted := g.sendCrowd(route, 64)
				if opened := g.opened.Load(); admitted != 2 || opened > 0 {
					return fmt.Errorf("it admitted %d requests, and opened %d connections", admitted, opened)
				}
				return nil
			})
		}
	})
	step("killed nodes", func(t *testing.T) {
		spent := map[string]string{}
		for _, route := range springRoutes {
			spent[route] = g.exhaustNewKey(t, route, "")
		}
		for _, n := range c.nodes { // one is the leader, and one has the gateway's Redis connection
			n.Proc.Kill()
			for route, key := range spent {
				testutil.Equal(t, route+" without "+n.ID, g.decide(t, route, key).Status, http.StatusTooManyRequests)
				g.exhaustNewKey(t, route, "")
			}
			testutil.Must(t, n.Start())
			testutil.Must(t, n.WaitReady(t.Context()))
		}
	})
	step("silent cluster", func(t *testing.T) {
		for _, n := range c.nodes {
			testutil.Must(t, n.Proc.Freeze())
		}
		g.wantUnlimitedAndHealthy(t)
		signalAll(c, syscall.SIGCONT)
		for _, route := range springRoutes {
			g.exhaustNewKey(t, route, "")
		}
	})
	step("killed cluster", func(t *testing.T) {
		c.nodes.Kill()
		g.wantUnlimitedAndHealthy(t)
	})
}

// gateway is a running Spring Cloud Gateway.
type gateway struct {
	proxy
	opened atomic.Int64 // connections from PolicyLimiter
}

func (g *gateway) get(path, key string) response {
	return newUser(&g.proxy).Send(request{Path: path, Query: "?key=" + url.QueryEscape(key)})
}

func isUndecided(res response) bool { return res.Get("X-RateLimit-Remaining") == "-1" }

// decide repeats a request until rlstore decides it.
func (g *gateway) decide(t *testing.T, path, key string) (res response) {
	t.Helper()
	testutil.Eventually(t, "rlstore decides "+path, func() bool {
		res = g.get(path, key)
		return !isUndecided(res)
	})
	return res
}

// exhaustNewKey tries new keys until one is allowed exactly twice, and returns that key.
func (g *gateway) exhaustNewKey(t *testing.T, path, prefix string) (key string) {
	t.Helper()
	testutil.EventuallyOK(t, fmt.Sprintf("%s limits a key that starts with %.10q", path, prefix), func() error {
		key = prefix + rand.Text()
		for i, want := range []int{http.StatusOK, http.StatusOK, http.StatusTooManyRequests} {
			if res := g.get(path, key); res.Status != want || isUndecided(res) {
				return fmt.Errorf("request %d got %v", i+1, res)
			}
		}
		return nil
	})
	return key
}

// sendCrowd sends requests for one new key at the same time, and returns how many were admitted.
func (g *gateway) sendCrowd(path string, size int) int64 {
	key := rand.Text()
	var admitted atomic.Int64
	var crowd sync.WaitGroup
	for range size {
		crowd.Go(func() {
			if g.get(path, key).Admitted() {
				admitted.Add(1)
			}
		})
	}
	crowd.Wait()
	return admitted.Load()
}

func (g *gateway) wantUnlimitedAndHealthy(t *testing.T) {
	t.Helper()
	for _, route := range springRoutes {
		start := time.Now()
		res := g.get(route, rand.Text())
		waited := time.Since(start)
		t.Logf("%s answered after %v", route, waited)
		testutil.Equal(t, route+" is admitted", res.Admitted(), true)
		testutil.Equal(t, route+" is undecided", isUndecided(res), true)
		testutil.Between(t, "the wait", waited, 0, 45*time.Second) // Lettuce's default is a minute
	}
	testutil.Equal(t, "health", g.get("/actuator/health", "").Status, http.StatusOK)
}

// startGateway runs testdata/spring with the page's settings and snippets. Load balancers stand in for the
// Kubernetes Service.
func startGateway(t *testing.T, c *cluster, otherRedis string) *gateway {
	g := &gateway{proxy: proxy{addr: process.FreeAddr()}}
	app := httptest.NewServer(newApp())
	t.Cleanup(app.Close)
	var httpAddrs []string
	for _, n := range c.nodes {
		httpAddrs = append(httpAddrs, n.HTTP)
	}
	service := startRelay(t, startLoadBalancer(t, c, httpAddrs), &g.opened)

	source := func(name string) string { return testutil.ReadFile(t, "testdata/spring/"+name) }
	settings := replace(t, pageFile(t, "application.yml"),
		"rlstore.limits.svc", "127.0.0.1", "6379", portOf(startLoadBalancer(t, c, c.redis)),
		"/etc/rlstore", c.certs+"/ca")
	routes := addItem(t, replace(t, source("routes.yml"), "APP", app.URL), "- PreserveHostHeader", "Route filter")
	snippets := replace(t, pageFile(t, "Redis beans"), `"redis", 6379`, `"127.0.0.1", `+portOf(otherRedis))
	snippets += replace(t, pageFile(t, "Limiter bean"), "rlstore.limits.svc:8101", service.addr)
	snippets += pageFile(t, "Take with Lettuce")
	hostname, err := os.Hostname()
	testutil.Must(t, err)
	dir := t.TempDir()
	for name, text := range map[string]string{
		"pom.xml":            source("pom.xml"),
		"application.yml":    settings + routes,
		"Gateway.java":       replace(t, source("Gateway.java"), "// SNIPPETS", snippets),
		"PolicyLimiter.java": "package gateway;\n" + testutil.ReadFile(t, "../../examples/spring/PolicyLimiter.java"),
		"hosts":              "127.0.0.1 localhost " + hostname + "\n", // so Java asks no name server
	} {
		testutil.Must(t, os.WriteFile(dir+"/"+name, []byte(text), 0o600))
	}

	cmd := exec.Command("java", quickJVM, "-XX:+UseSerialGC", "-Djdk.net.hosts.file=hosts",
		"-cp", compileGateway(t, dir), "gateway.Gateway",
		"--server.address=127.0.0.1", "--server.port="+portOf(g.addr),
		"--spring.main.cloud-platform=none", "--spring.main.banner-mode=off", "--logging.level.root=warn",
		"--management.health.diskspace.enabled=false", "--spring.data.redis.database=1")
	cmd.Dir = dir
	cmd.Env = []string{"RLSTORE_TOKEN=" + c.createToken(t, "gateway", nil)}
	running := startLogged(t, cmd)
	testutil.Must(t, running.WaitFor(t.Context(), 5*time.Minute, func(context.Context) error {
		if status := g.get("/actuator/health", "").Status; status != http.StatusOK {
			return fmt.Errorf("the gateway's health check has status %d", status)
		}
		return nil
	}))
	return g
}

// compileGateway returns the class path. Maven downloads the libraries on the first run.
func compileGateway(t *testing.T, dir string) string {
	run := func(name string, args ...string) {
		cmd := exec.CommandContext(t.Context(), name, args...)
		cmd.Dir = dir
		cmd.Env = append(cmd.Environ(), "MAVEN_OPTS="+os.Getenv("MAVEN_OPTS")+" "+quickJVM)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", name, err, out)
		}
	}
	run("mvn", "--quiet", "--batch-mode", "dependency:build-classpath", "-Dmdep.outputFile=libraries")
	libraries := testutil.ReadFile(t, dir+"/libraries")
	run("javac", "-J"+quickJVM, "-proc:none", "-cp", libraries, "-d", "classes", "Gateway.java", "PolicyLimiter.java")
	return "classes:" + libraries
}

func redisServer() string { return cmp.Or(os.Getenv("REDIS_SERVER"), "redis-server") }

func startRedis(t *testing.T) *redis.Client {
	addr := process.FreeAddr()
	args := []string{"--bind", "127.0.0.1", "--port", portOf(addr), "--save", "", "--dir", t.TempDir()}
	startLogged(t, exec.Command(redisServer(), args...))
	r := redis.NewClient(&redis.Options{Addr: addr})
	t.Cleanup(func() { r.Close() })
	testutil.EventuallyOK(t, "Redis starts", func() error { return r.Ping(t.Context()).Err() })
	return r
}

func portOf(addr string) string {
	_, port, _ := net.SplitHostPort(addr)
	return port
}

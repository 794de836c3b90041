//go:build check

package edgeproxy

import (
	"flag"
	"fmt"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

var callers = flag.Int("callers", 32, "the concurrent requests of BenchmarkAllowedRequest")

// BenchmarkAllowedRequest reports the CPU time that nginx, the edge and one node spend on a request, on Linux.
//
//	go test -tags check ./cluster-test/edgeproxy -run '^$' -bench . -benchtime 100000x -count 5
func BenchmarkAllowedRequest(b *testing.B) {
	s, app := startStore(b), startApp(b, sayOK)
	e := s.startEdge(b, app, "ample", trustNginx)
	n := startNginx(b, e.addr)
	testutil.Contains(b, "RateLimit", get(n.addr, "/").header.Get("RateLimit"), "r=")
	measure(b, n.addr, map[string]*process.Process{"nginx": n.Process, "edge": e.Process, "node": s.Proc})
}

// BenchmarkBesideCaddy compares the edge with Caddy's plain reverse proxy, each without a proxy in front.
func BenchmarkBesideCaddy(b *testing.B) {
	testutil.NeedProgram(b, "caddy")
	s, app, dir := startStore(b), startApp(b, sayOK), b.TempDir()
	b.Setenv("XDG_DATA_HOME", dir)
	b.Setenv("XDG_CONFIG_HOME", dir)
	addr := process.FreeAddr()
	host, port, _ := net.SplitHostPort(addr)
	const caddyfile = "{\nadmin off\n}\n:%s {\nbind %s\nreverse_proxy %s\n}\n"
	writeFile(b, dir+"/Caddyfile", fmt.Sprintf(caddyfile, port, host, app))
	caddy := run(b, addr, "caddy", "run", "--config", dir+"/Caddyfile")
	b.Run("caddy", func(b *testing.B) { measure(b, addr, map[string]*process.Process{"proxy": caddy}) })
	for _, c := range [][]string{
		{"allowed"}, {"logged", "--proxy-access-log", dir + "/log"}, {"exempt", "--proxy-exempt=/"},
	} {
		e := s.startEdge(b, app, "ample", c[1:]...)
		b.Run(c[0], func(b *testing.B) {
			measure(b, e.addr, map[string]*process.Process{"proxy": e.Process, "node": s.Proc})
		})
	}
}

func measure(b *testing.B, addr string, processes map[string]*process.Process) {
	load := func(requests int) {
		var sent atomic.Int64
		var all sync.WaitGroup
		for range *callers {
			all.Go(func() {
				via := new(http.Transport)
				defer via.CloseIdleConnections()
				for n := sent.Add(1); n <= int64(requests); n = sent.Add(1) {
					res := send(via, http.MethodGet, addr, "/", nil, fmt.Sprint("X-Api-Key: key", n%1000))
					if res.body != "ok" {
						b.Errorf("a request got %v", res)
						return
					}
				}
			})
		}
		all.Wait()
	}
	cpuTime := func(p *process.Process) time.Duration {
		used, err := p.CPUTime()
		testutil.Must(b, err)
		return used
	}
	load(2000) // opens the connections and creates the buckets
	before := map[string]time.Duration{}
	for name, p := range processes {
		before[name] = cpuTime(p)
	}
	b.ResetTimer()
	load(b.N)
	total := 0.0
	for name, p := range processes {
		micros := float64((cpuTime(p) - before[name]).Microseconds()) / float64(b.N)
		b.ReportMetric(micros, name+"-µs/op")
		total += micros
	}
	b.ReportMetric(total, "total-µs/op")
}

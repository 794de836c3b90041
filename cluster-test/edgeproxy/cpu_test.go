//go:build check

package edgeproxy

import (
	"flag"
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

var (
	include = flag.String("include", "", "the `path` of deploy/proxies/nginx in 0.15.0, for BenchmarkAllowedRequest")
	callers = flag.Int("callers", 32, "the concurrent requests of BenchmarkAllowedRequest")
)

// BenchmarkAllowedRequest reports the CPU time that nginx, the edge and one node spend on a request, on Linux. Without
// -include, it skips the comparison with the nginx include of 0.15.0.
//
//	go test -tags check ./cluster-test/edgeproxy -run '^$' -bench . -benchtime 100000x -count 5 -include PATH
func BenchmarkAllowedRequest(b *testing.B) {
	s, app := startStore(b), startApp(b, sayOK)
	b.Run("include", func(b *testing.B) {
		if *include == "" {
			b.Skip("needs -include")
		}
		dir := b.TempDir()
		testutil.Must(b, os.CopyFS(dir, os.DirFS(*include)))
		writeFile(b, dir+"/rlstore-cluster.conf", "set $rlstore_scheme http;")
		localize := strings.NewReplacer(
			"rlstore-1:8101", s.HTTP, "rlstore-2:8101", s.HTTP, "rlstore-3:8101", s.HTTP, "127.0.0.1:3000", app,
			"policies web", "policies ample", "127.0.0.1:8090", process.FreeAddr(), "/dev/shm", dir)
		for _, name := range []string{"/nginx.conf", "/rlstore/local-server.conf", "/rlstore/denials.conf"} {
			writeFile(b, dir+name, localize.Replace(testutil.ReadFile(b, dir+name)))
		}
		n := runNginx(b, dir, testutil.ReadFile(b, dir+"/nginx.conf"))
		measure(b, n.addr, map[string]*process.Process{"nginx": n.Process, "node": s.Proc})
	})
	b.Run("edge", func(b *testing.B) {
		e := s.startEdge(b, app, "ample", trustNginx)
		n := startNginx(b, e.addr)
		measure(b, n.addr, map[string]*process.Process{"nginx": n.Process, "edge": e.Process, "node": s.Proc})
	})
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
					if res.body != "ok" || res.header.Get("RateLimit") == "" {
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

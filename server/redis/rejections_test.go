package redis_test

import (
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	goredis "github.com/redis/go-redis/v9"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/redis"
)

// watchedPort is a port whose log, metric and warnings a test can read.
type watchedPort struct {
	addr, logFile string
	rejections    *redis.Rejections
}

func startWatchedPort(t *testing.T) (p watchedPort) {
	log, err := os.Create(t.TempDir() + "/log")
	testutil.Must(t, err)
	t.Cleanup(func() { log.Close() })
	p.logFile = log.Name()
	p.addr, _ = startServer(t, func(s *redis.Server) {
		s.Logger, p.rejections = slog.New(slog.NewTextHandler(log, nil)), s.Rejections
	})
	return p
}

// counts returns the values of the metric that are above 0, by reason.
func (p watchedPort) counts(t *testing.T) string {
	registry := prometheus.NewRegistry()
	registry.MustRegister(p.rejections)
	families, err := registry.Gather()
	testutil.Must(t, err)
	counts := map[string]float64{}
	for _, m := range families[0].Metric {
		if n := m.Counter.GetValue(); n > 0 {
			counts[m.Label[0].GetValue()] = n
		}
	}
	return fmt.Sprint(counts)
}

func TestRejectionsAreCountedLoggedAndShown(t *testing.T) {
	const sha, known = "63143b6f8007b98c53ca2149822777b3566f9241", "f52a5b566060d79fd321d695df55bc918339c4aa"
	for _, c := range []struct{ script, reason, log, warning string }{
		{"incrby secret 1 -> ERR unknown…", "command", "command=INCRBY", "the command INCRBY"},
		{"rls_secret1 -> ERR unknown…", "command", "command=(unreadable)", "the command (unreadable)"},
		{"EVAL return 0 -> ERR rlstore…", "script", "script=" + sha, "the script " + sha},
		{"SCRIPT LOAD return -> ERR rlstore…", "script", "script=" + sha, "the script " + sha},
		{"EVALSHA " + sha + " 0 -> NOSCRIPT…", "script", "script=" + sha, "the script " + sha},
		{"EVALSHA secret 0 -> NOSCRIPT…", "script", "command=EVALSHA", "the command EVALSHA"},
		{"ALLOW secret -> ERR invalid…", "arguments", "script=" + known, "the arguments of the script " + known},
		{"CL.THROTTLE secret 1 1 x -> ERR…", "arguments", "=CL.THROTTLE", "the arguments of the command CL.THROTTLE"},
		{"SELECT -1 -> ERR…", "arguments", "command=SELECT", "the arguments of the command SELECT"},
		{"MULTI -> \"OK\"\nDEL secret -> ERR…\nEXEC -> EXECABORT…", "transaction", "=DEL", "DEL in a transaction"},
	} {
		p := startWatchedPort(t)
		play(t, connect(t, goredis.Options{Addr: p.addr}), c.script+"\n"+c.script)
		log, warnings := testutil.ReadFile(t, p.logFile), fmt.Sprint(p.rejections.Warnings())
		testutil.Equal(t, "the counts", p.counts(t), "map["+c.reason+":2]")
		testutil.Equal(t, "lines in the log", strings.Count(log, "\n"), 1)
		testutil.Contains(t, "the log", log, c.log, "client=127.0.0.1")
		testutil.Contains(t, "the warnings", warnings, c.warning+" from 127.0.0.1")
		if strings.Contains(strings.ToLower(log+warnings), "secret") {
			t.Errorf("an argument is shown: %s%s", log, warnings)
		}
	}
}

func TestProbesAndDenialsAreNoRejections(t *testing.T) {
	p := startWatchedPort(t)
	play(t, connect(t, goredis.Options{Addr: p.addr}), `
		HELLO 4 -> NOPROTO…
		CLIENT MAINT_NOTIFICATIONS ON -> ERR unknown…
		config GET timeout -> ERR unknown…
		CLUSTER SLOTS -> ERR unknown…
		SENTINEL MASTERS -> ERR unknown…
		READONLY -> ERR unknown…
		GET __Booksleeve_TieBreak -> ERR unknown…
		SUBSCRIBE __Booksleeve_MasterChanged -> ERR unknown…
		SCRIPT EXISTS abc -> [0]
		CL.THROTTLE k 0 1 1 2 -> [1,…`)
	conn, err := net.Dial("tcp", p.addr)
	testutil.Must(t, err)
	defer conn.Close()
	fmt.Fprint(conn, "GET /healthz HTTP/1.1\r\nUser-Agent: probe\r\nHost: x\r\n\r\n")
	io.ReadAll(conn)
	testutil.Equal(t, "the counts", p.counts(t), "map[]")
	testutil.Equal(t, "the log", testutil.ReadFile(t, p.logFile), "")
	testutil.Equal(t, "warnings", len(p.rejections.Warnings()), 0)
}

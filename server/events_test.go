package server

import (
	"bufio"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/security/certs"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/config"
)

func TestEventStreamReportsPolicyChangesAndEndsWithTheNode(t *testing.T) {
	t.Parallel()
	s, stop := start(t, config.Config{NodeID: "n1", DataDir: t.TempDir(), BootstrapExpect: 1, Shards: 1})
	stream, err := http.Get(s.HTTPURL() + "/v1/events")
	testutil.Must(t, err)
	defer stream.Body.Close()
	in := bufio.NewScanner(stream.Body)
	nextEvent := func() string {
		for in.Scan() {
			if d, ok := strings.CutPrefix(in.Text(), "data: "); ok {
				return d
			}
		}
		return "the end"
	}
	for _, step := range []struct{ method, body, change string }{
		{"PUT", `{"limits":[{"rate":1,"per":"1s"}]}`, "created"},
		{"PUT", `{"limits":[{"rate":2,"per":"1s"}]}`, "edited"},
		{"DELETE", "", "deleted"},
	} {
		status, _ := send(t, s, step.method, "/v1/policies/api", "", step.body)
		if got := nextEvent(); !strings.Contains(got, `"policy":"api","change":"`+step.change+`"`) {
			t.Fatalf("%s returned %d, then got the event %q; want %s", step.method, status, got, step.change)
		}
	}
	// Nothing is missed, however fast the changes follow each other.
	for _, e := range []string{api.EnforcementShadow, api.EnforcementEnforce} {
		send(t, s, "PUT", "/v1/cluster/enforcement", "", `{"enforcement":"`+e+`"}`)
	}
	for _, e := range []string{api.EnforcementShadow, api.EnforcementEnforce} {
		if got := nextEvent(); !strings.Contains(got, `"change":"`+e+`"`) {
			t.Errorf("got %q, want %s", got, e)
		}
	}
	begun := time.Now()
	if err := stop(); err != nil {
		t.Error(err)
	}
	for in.Scan() { // until the stream ends
	}
	if took := time.Since(begun); took >= finishTimeout {
		t.Errorf("stopping took %v, want less than %v", took, finishTimeout)
	}
}

// Nodes with a certificate join without an API request. Even a node that was down at the time must log them.
func TestTheAuditLogHasNodesThatJoinByThemselves(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	testutil.Must(t, certs.CreateCA(dir))
	for _, id := range []string{"n1", "n2", "n3", "n4"} {
		testutil.Must(t, certs.CreateNode(dir, id, "rlstore", nil))
	}
	run := func(id string, expect int, join ...string) (s *Server, stop func() error) {
		t.Helper()
		return start(t, config.Config{
			NodeID: id, DataDir: filepath.Join(dir, id, "data"),
			CertsDir: filepath.Join(dir, id), AuditLog: filepath.Join(dir, id+".log"),
			BootstrapExpect: expect, Join: join, Shards: 1,
		})
	}
	awaitLogged := func(node, joined string) {
		t.Helper()
		testutil.Eventually(t, node+" has logged that "+joined+" joined", func() bool {
			log, _ := os.ReadFile(filepath.Join(dir, node+".log"))
			return strings.Contains(string(log), `"action":"member-joined","member":"`+joined+`","result":"done"}`)
		})
	}

	n1, stop := run("n1", 1)
	n2, _ := run("n2", 0, n1.RaftAddr())
	run("n3", 0, n1.RaftAddr())
	awaitLogged("n1", "n2")
	awaitLogged("n1", "n3")
	testutil.Eventually(t, "all nodes vote", func() bool {
		voters := 0
		for _, s := range n1.Cluster().Shards {
			for _, m := range s.Members {
				if m.Voter {
					voters++
				}
			}
		}
		return voters == 6 // 3 nodes, each in the catalog and one shard
	})
	stop()
	run("n4", 0, n2.RaftAddr())
	run("n1", 0)
	awaitLogged("n1", "n4")
}

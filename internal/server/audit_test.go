package server

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/certs"
	"github.com/rlstore/rlstore/internal/testutil"
)

// Nodes with a certificate join without an API request. Even a node that was down at the time must log them.
func TestTheAuditLogHasNodesThatJoinByThemselves(t *testing.T) {
	dir := t.TempDir()
	if err := certs.CreateCA(dir); err != nil {
		t.Fatal(err)
	}
	for _, id := range []string{"n1", "n2", "n3", "n4"} {
		if err := certs.CreateNode(dir, id, "rlstore", nil); err != nil {
			t.Fatal(err)
		}
	}
	run := func(id string, expect int, join ...string) (s *Server, stop func() error) {
		t.Helper()
		return start(t, Config{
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

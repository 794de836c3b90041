package raftnode

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestFlagsThatOnlyCountForANewClusterCauseWarnings(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1)
	restart := func(change option) (log, status string) {
		c.close(0)
		file, err := os.Create(filepath.Join(t.TempDir(), "log"))
		testutil.Must(t, err)
		t.Cleanup(func() { file.Close() })
		n := c.open(0, change, func(cfg *Config) { cfg.Logger = slog.New(slog.NewTextHandler(file, nil)) })
		n.starting.Wait()
		return testutil.ReadFile(t, file.Name()), fmt.Sprint(n.Cluster().Nodes[0].Warnings)
	}
	log, status := restart(func(cfg *Config) { cfg.Shards, cfg.BootstrapExpect = 5, 3 })
	const shards = "--shards 5 has no effect, because the cluster was created with 2; set --shards to 2"
	testutil.Contains(t, "the log", log, shards, "--bootstrap-expect 3 has no effect")
	testutil.Contains(t, "the status", status, shards)
	for _, same := range []option{founding(1), func(cfg *Config) { cfg.Shards, cfg.ShardsIsDefault = 3, true }} {
		if log, status := restart(same); strings.Contains(log+status, "no effect") {
			t.Errorf("a needless warning: %s %s", log, status)
		}
	}
}

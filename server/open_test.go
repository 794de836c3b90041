package server

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/raftnode"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/server/config"
	"github.com/rlstore/rlstore/server/redis"
)

// 'rlstore ratelimit' suggests another directory after such an error, so no other mistake may look like one.
func TestOnlyAnUnwritableOrLockedDataDirectoryIsUnusable(t *testing.T) {
	t.Parallel()
	inUse, damaged := t.TempDir(), t.TempDir()
	start(t, config.Config{DataDir: inUse, BootstrapExpect: 1, Shards: 1})
	_, stop := start(t, config.Config{DataDir: damaged, BootstrapExpect: 1, Shards: 1})
	testutil.Must(t, errors.Join(stop(), os.Remove(damaged+"/groups/001/wal/segments.json")))
	for name, tt := range map[string]struct {
		cfg  config.Config
		want bool
	}{
		"a directory below a file": {config.Config{DataDir: os.DevNull + "/data"}, true},
		"a directory in use":       {config.Config{DataDir: inUse}, true},
		"a missing log":            {config.Config{DataDir: damaged}, false},
		"a missing root token":     {config.Config{DataDir: t.TempDir(), RootTokenFile: "/no/such/file"}, false},
		"missing certificates":     {config.Config{DataDir: t.TempDir(), CertsDir: "/no/such/directory"}, false},
		"an unwritable audit log":  {config.Config{DataDir: t.TempDir(), AuditLog: os.DevNull + "/log"}, false},
	} {
		tt.cfg.HTTPAddr, tt.cfg.RaftAddr = "127.0.0.1:0", "127.0.0.1:0"
		if _, err := New(tt.cfg); err == nil || IsDataDirUnusable(err) != tt.want {
			t.Errorf("%s: got %v, want an error for which IsDataDirUnusable is %v", name, err, tt.want)
		}
	}
}

func TestAnUnwritableDataDirectoryIsReportedWithTheWayOut(t *testing.T) {
	for _, tt := range []struct {
		cause      error
		invocation string // systemd sets it
		want       []string
	}{
		{syscall.EROFS, "", []string{"change --data-dir, or mount a writable volume there\n"}},
		{syscall.EROFS, "1", []string{"only to /var/lib/rlstore", "ReadWritePaths"}},
		{syscall.EACCES, "", []string{"'chown -R " + userName() + " /srv/data'"}},
		{syscall.EIO, "1", []string{syscall.EIO.Error() + "\n"}},
	} {
		t.Setenv("INVOCATION_ID", tt.invocation)
		cfg := config.Config{DataDir: "/srv/data", HTTPAddr: "127.0.0.1:0", RaftAddr: "127.0.0.1:0"}
		_, err := New(cfg, WithNode(func(c *raftnode.Config) {
			c.OpenDisk = func() (disk.Disk, error) { return nil, tt.cause }
		}))
		testutil.ErrorIs(t, "the error", err, tt.cause)
		testutil.Contains(t, "the error", err.Error()+"\n", tt.want...)
	}
}

func TestANameThatResolvesToLoopbackGetsAWarning(t *testing.T) {
	t.Parallel()
	// In capitals, localhost stands in for the machine's own name: it resolves everywhere, but we don't recognize it.
	for host, want := range map[string]int{"LOCALHOST": 1, "localhost": 0, "127.0.0.1": 0} {
		var log strings.Builder
		b := &builder{Server: &Server{log: slog.New(slog.NewTextHandler(&log, nil)), rejections: redis.NewRejections()}}
		b.cfg = config.Config{HTTPAddr: "127.0.0.1:0", RaftAddr: host + ":0"}
		testutil.Must(t, b.openPorts())
		b.closeAll()
		const warning = "resolves to 127.0.0.1 on its own machine, so other machines can't reach --raft-addr"
		testutil.Equal(t, "warnings in the log for "+host, strings.Count(log.String(), warning), want)
		testutil.Equal(t, "warnings in the status for "+host, len(b.health().Warnings), want)
	}
}

// The data would go to the image's anonymous volume, and be lost with the container.
func TestANewNodeRefusesADataDirectoryThatTheImageOverrides(t *testing.T) {
	file := t.TempDir() + "/node.yaml"
	testutil.Must(t, os.WriteFile(file, []byte("data-dir: /mnt/rlstore\n"), 0o600))
	imageEnv := func(name string) (string, bool) { return map[string]string{"RLSTORE_DATA_DIR": "/data"}[name], true }
	cfg, err := config.Load(config.Sources{File: file, Env: imageEnv})
	testutil.Must(t, err)
	cfg.DataDir, cfg.HTTPAddr, cfg.RaftAddr = t.TempDir(), "127.0.0.1:0", "127.0.0.1:0" // instead of the real /data
	_, err = New(cfg)
	testutil.Contains(t, "the error", fmt.Sprint(err), "cannot start a new node: RLSTORE_DATA_DIR overrides data-dir")
}

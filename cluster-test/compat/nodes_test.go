//go:build check

package compat

import (
	"fmt"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// startCluster starts nodes of a version. If the test fails, it prints the end of their logs.
func startCluster(t *testing.T, v *version, size int, flags ...string) process.Cluster {
	t.Helper()
	flags = append([]string{"--shards=3"}, flags...) // a later flag overrides it
	return process.NewCluster(v.binary(t), t.TempDir(), size, flags...).Run(t)
}

// stop stops a process as an operator would, and waits until it has ended. It may have ended before.
func stop(t *testing.T, p *process.Process) error {
	t.Helper()
	testutil.Must(t, p.Signal(syscall.SIGTERM))
	testutil.Eventually(t, "the process ends", func() bool { return !p.Running() })
	return p.Err()
}

// restartAs stops a node, and starts it again with the binary of a version.
func restartAs(t *testing.T, n *process.Node, v *version) {
	t.Helper()
	n.Bin = v.binary(t)
	testutil.Must(t, stop(t, n.Proc))
	testutil.Must(t, n.Start())
	testutil.Must(t, n.WaitReady(t.Context()))
}

func newClient(t *testing.T, urls []string, opts ...client.Option) *client.Client {
	return process.NewClient(t, urls, append(opts, client.WithTimeout(time.Minute))...)
}

// finalize finalizes an upgrade. It retries, because the nodes need a moment to learn each other's versions.
func finalize(t *testing.T, c *client.Client) {
	t.Helper()
	testutil.EventuallyOK(t, "the cluster has the newest format", func() error {
		status, err := c.FinalizeUpgrade(t.Context())
		if err == nil && status.Format.Active != header.Newest {
			err = fmt.Errorf("it has %+v", status.Format)
		}
		return err
	})
}

// program returns the path of testdata/program, built with the Go client of a version.
func (v *version) program(t *testing.T) string {
	v.mu.Lock()
	defer v.mu.Unlock()
	path := filepath.Join(current.bin, "program-"+v.commit)
	createOnce(t, path, func(file string) {
		sources, err := filepath.Glob(filepath.Join(current.src, "cluster-test/compat/testdata/program/*.go"))
		testutil.Must(t, err)
		// The directory decides which module it imports from.
		mustRun(t, v.src, "go", append([]string{"build", "-o", file}, sources...)...)
	})
	return path
}

//go:build check

package compat

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

const ampleBurst, loadKeys = 1_000_000_000, 8 // as many keys as the program charges

// putLoadPolicy stores a policy that neither denies nor refills.
func putLoadPolicy(t *testing.T, c *client.Client, name string) {
	_, err := c.PutPolicyYAML(t.Context(), name, fmt.Appendf(nil, "limits: [{rate: 1, per: 8760h, burst: %d}]", ampleBurst))
	testutil.Must(t, err)
}

// charges returns what k0, k1, … have spent of such a policy.
func charges(t *testing.T, c *client.Client, policy string) (charged [loadKeys]int64) {
	for i := range charged {
		state, err := c.Peek(t.Context(), policy, fmt.Sprint("k", i))
		testutil.Must(t, err)
		charged[i] = ampleBurst - state.Remaining
	}
	return charged
}

// startProgram runs a program until the test ends.
func startProgram(t *testing.T, program string, args ...string) (*process.Process, process.Log) {
	output := filepath.Join(t.TempDir(), "output")
	p, err := process.Start(exec.Command(program, args...), output)
	testutil.Must(t, err)
	t.Cleanup(p.Kill)
	return p, process.Log(output)
}

// load is a running "program load".
type load struct {
	proc   *process.Process
	output process.Log
	client *client.Client
}

func startLoad(t *testing.T, program string, c *client.Client, nodes process.Cluster) *load {
	putLoadPolicy(t, c, "load")
	proc, output := startProgram(t, program, append([]string{"load"}, nodes.URLs()...)...)
	return &load{proc, output, c}
}

func (l *load) await(t *testing.T) {
	t.Helper()
	before := charges(t, l.client, "load")
	testutil.Eventually(t, "the program charges each key", func() bool {
		if !l.proc.Running() {
			t.Fatalf("the program has failed:\n%s", l.output.Since(0))
		}
		for i, charged := range charges(t, l.client, "load") {
			if charged < before[i]+30 {
				return false
			}
		}
		return true
	})
}

// finish stops the program, and checks that it was charged what it was told.
func (l *load) finish(t *testing.T) (confirmed [loadKeys]int64) {
	t.Helper()
	if stop(t, l.proc) != nil || json.Unmarshal([]byte(l.output.Since(0)), &confirmed) != nil {
		t.Fatalf("the program has failed:\n%s", l.output.Since(0))
	}
	testutil.Equal(t, "the charges", charges(t, l.client, "load"), confirmed)
	return confirmed
}

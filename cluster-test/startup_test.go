//go:build check

package clustertest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// A node that can't start exits at once and says what to do. A running cluster is not affected.
func TestAFailedStartSaysWhyInOneSentence(t *testing.T) {
	t.Parallel()
	c := sharedCluster(t)
	p := c.putTokens(t, 100)
	c.nodes[0].mustTake(t, api.TakeRequest{Policy: p.Name, Key: "k"})

	root := newDir(t)
	used := newNode(t, root, "used", "--bootstrap-expect=1")
	used.startAndWait(t)
	used.terminate(t)
	newer := filepath.Join(root, "newer")
	testutil.Must(t, os.CopyFS(newer, os.DirFS(used.Dir)))
	nodeFile, err := os.ReadFile(filepath.Join(newer, "node.json"))
	testutil.Must(t, err)
	// The checksum is wrong now, but the error must still name the format.
	later := strings.Replace(string(nodeFile), `"format": `, `"format": 99`, 1)
	if later == string(nodeFile) {
		t.Fatalf("no format in %s", nodeFile)
	}
	torn := filepath.Join(root, "torn")
	config := filepath.Join(root, "rlstore.yaml")
	plainFile := filepath.Join(root, "file")
	for path, content := range map[string]string{
		filepath.Join(newer, "node.json"): later,
		filepath.Join(torn, "node.json"):  string(nodeFile[:len(nodeFile)/2]),
		config:                            "# a node\nnode-id: n9\nraft_address: 127.0.0.1:1\n",
		plainFile:                         "",
	} {
		testutil.Must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		testutil.Must(t, os.WriteFile(path, []byte(content), 0o600))
	}

	running := c.nodes[0]
	for _, test := range []struct {
		name  string
		id    string
		flags string
		code  int
		want  []string
	}{
		{"directory of another node", "x1", "--data-dir=" + used.Dir, 1,
			[]string{"belongs to node used", "--node-id is x1"}},
		{"directory of a newer version", "used", "--data-dir=" + newer, 1,
			[]string{"has file layout 99", "start with an empty directory"}},
		{"damaged node.json", "x3", "--data-dir=" + torn, 1, []string{"node.json is damaged"}},
		{"directory in use", "n1", "--data-dir=" + running.Dir, 1, []string{"in use by another process", "--data-dir"}},
		{"directory is a file", "x5", "--data-dir=" + plainFile, 1, []string{plainFile}},
		{"http port in use", "x6", "--http-addr=" + running.HTTP, 1, []string{running.HTTP, "in use", "--http-addr"}},
		{"raft port in use", "x7", "--raft-addr=" + running.Raft, 1, []string{running.Raft, "in use", "--raft-addr"}},
		{"no http address to advertise", "x8", "--http-addr=0.0.0.0:" + port(process.FreeAddr()), 2,
			[]string{"0.0.0.0", "--http-advertise"}},
		{"no raft address to advertise", "x9", "--raft-addr=:" + port(process.FreeAddr()), 2,
			[]string{"--raft-advertise"}},
		{"unknown key", "x10", "--config=" + config, 2, []string{"rlstore.yaml:3", "raft_address"}},
		{"missing config file", "x11", "--config=" + config + ".gone", 2, []string{"rlstore.yaml.gone"}},
		{"unknown flag", "x12", "--raft-address=127.0.0.1:1", 2, []string{"--raft-address"}},
		{"invalid node id", "x13", "--node-id=a/b", 2, []string{"node-id", "a/b"}},
		{"no cluster to create or join", "x14", "", 1, []string{"--bootstrap-expect", "--join"}},
		{"id of a running node", "n1", "--bootstrap-expect=3 --join=" + running.Raft, 1, []string{"n1", "--node-id"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			n := newNode(t, root, test.id, strings.Fields(test.flags)...)
			n.Log = process.Log(filepath.Join(root, strings.ReplaceAll(test.name, " ", "-")+".log"))
			n.start(t)
			if code := n.waitExit(t); code != test.code {
				t.Errorf("exit code %d, want %d", code, test.code)
			}
			wantOneLineError(t, n.Log.Since(0), test.want...)
		})
	}

	for _, n := range c.nodes {
		n.waitReady(t) // a shard is briefly unavailable while leaders are rebalanced
		n.wantLeft(t, p.Name, "k", 99)
	}
}

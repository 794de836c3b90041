//go:build check

package regions

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

const roundTrip = 80 * time.Millisecond

// world is a home cluster and its regions. Home has one shard, so that one leader decides all takes.
type world struct {
	nodes   process.Cluster
	home    *client.Client // without delay
	regions [3]region
}

type region struct {
	process.Link
	edges process.Cluster
}

// startWorld starts all processes. policies has the YAML of each policy by its name.
func startWorld(t *testing.T, policies map[string]string) *world {
	dir := t.TempDir()
	bin, err := process.Build("cmd/rlstore")
	testutil.Must(t, err)
	w := &world{nodes: process.NewCluster(bin, dir, 3, "--shards=1").Run(t)}
	w.home = process.NewClient(t, w.nodes.URLs(), client.WithTimeout(time.Minute))
	for name, doc := range policies {
		_, err := w.home.PutPolicyYAML(t.Context(), name, []byte("name: "+name+"\n"+doc))
		testutil.Must(t, err)
	}

	for i := range w.regions {
		r := &w.regions[i]
		r.RoundTrip = roundTrip
		var endpoints []string
		for _, n := range w.nodes {
			addr, err := r.Forward(t.Context(), n.HTTP)
			testutil.Must(t, err)
			endpoints = append(endpoints, "http://"+addr)
		}
		for j := range 2 {
			e := process.NewNode(bin, dir, fmt.Sprintf("edge-%c%d", 'a'+i, j+1))
			e.Args = []string{"edge", "--http-addr=" + e.HTTP, "--only-endpoints", "--endpoints=" + strings.Join(endpoints, ",")}
			r.edges = append(r.edges, e)
		}
	}
	w.edges().Run(t)
	return w
}

func (w *world) edges() (all process.Cluster) {
	for i := range w.regions {
		all = append(all, w.regions[i].edges...)
	}
	return all
}

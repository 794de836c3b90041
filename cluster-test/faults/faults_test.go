//go:build check

package faults

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rlstore/rlstore/cluster-test/check"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/cluster-test/send"
	"github.com/rlstore/rlstore/cluster-test/testnode"
	"github.com/rlstore/rlstore/cluster-test/workload"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

var (
	length = flag.Duration("length", 15*time.Second, "`duration` of the faults in a run")
	runs   = flag.Int("runs", 1, "`number` of runs; each uses the next seed")
)

func TestMain(m *testing.M) {
	testnode.Main()
	enterSandbox()
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction(process.Spawner))
}

func TestEveryAnswerFollowsFromTheLog(t *testing.T) {
	if !sandboxed {
		t.Run("network faults and full disks", func(t *testing.T) { t.Skip("this needs iproute2 and user namespaces") })
	}
	first := testutil.Seed(t)
	for seed := first; seed < first+uint64(*runs); seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { run(t, seed) })
	}
}

// slack is how far cluster time may run ahead of the callers' clock, because the two are not read at the
// same moment.
const slack = 20 * time.Millisecond

// There are this many Go clients, and callersPerClient share each.
const (
	clients          = 2
	callersPerClient = 16
)

// run starts a cluster, sends it requests while faults happen, and checks the answers.
func run(t *testing.T, seed uint64) {
	random := func(purpose int) *rand.Rand { return rand.New(rand.NewPCG(seed, uint64(purpose))) }
	roundTrip := time.Duration(seed%2) * 8 * time.Millisecond
	c := startCluster(t, random(-1), roundTrip)
	load := &workload.Workload{
		Policies: workload.NewPolicies(random(-2)), Journal: workload.NewJournal(), Errorf: t.Errorf,
		Nodes: c.addrs, Pace: 30 * time.Millisecond,
	}
	c.journal = load.Journal
	operator := load.NewCaller(0, random(0), c.client(20*time.Second), process.HTTPClient)
	testutil.Must(t, operator.CreatePolicies())

	calling, stopCallers := context.WithCancel(t.Context())
	var callers, faults sync.WaitGroup
	callers.Go(func() { operator.RunEditor(calling, time.Second) })
	var spenders []*send.Client
	for i := range clients {
		cl := c.client(3 * time.Second)
		spenders = append(spenders, cl)
		for k := range callersPerClient {
			id := 1 + i*callersPerClient + k
			caller := load.NewCaller(id, random(id), cl, process.HTTPClient)
			if k < callersPerClient/4 {
				callers.Go(func() { caller.RunOffLog(calling) })
			} else {
				callers.Go(func() { caller.Run(calling) })
			}
		}
	}

	if roundTrip > 0 {
		testutil.Eventually(t, "several entries are in flight", func() bool {
			return slices.ContainsFunc(c.nodes, func(n *process.Node) bool { return n.HasPipelined(t.Context()) })
		})
	}
	end := time.Now().Add(*length)
	faults.Go(func() { (&nemesis{c, random(-3)}).disturbNodes(end) })
	if sandboxed {
		faults.Go(func() { (&nemesis{c, random(-4)}).disturbNetwork(end) })
	}
	faults.Wait()
	recovered := c.waitReady()
	time.Sleep(workload.ReportTime) // also for some requests without faults
	stopCallers()
	callers.Wait()
	for _, cl := range spenders {
		cl.Close()
	}
	if recovered {
		operator.ListUsage(c.addrs())
		operator.PeekEverything(c.addrs())
	}
	for _, n := range c.nodes {
		c.terminate(n)
	}
	c.checkHistory(load.Journal.History())
}

// checkHistory compares what callers saw with what the nodes applied.
func (c *cluster) checkHistory(h *check.History) {
	replicas, err := testnode.ReadApplied(c.dir)
	testutil.Must(c.t, err)
	counts := h.Counts()
	c.logf("%d starts of nodes; operations: %v", len(replicas), counts)
	if counts[string(check.Done)] == 0 {
		c.t.Error("no request was answered")
	}
	check.Verify(c.t, check.Input{History: h, Replicas: replicas, Slack: slack, Instances: clients + len(replicas)})
}

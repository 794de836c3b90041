//go:build check

package clustertest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// Each request is estimated at 100 tokens, and costs 103. The budget admits 40 of 100 parallel requests.
func TestAnLLMBudgetHoldsWhileTheLeaderIsKilled(t *testing.T) {
	c := sharedCluster(t)
	p := c.nodes[0].putPolicy(t, api.Policy{Name: unique("llm"), Limits: []api.Limit{
		{Name: "dollars", Algorithm: "fixed_window", Rate: 4000, Per: api.Month, WarnAt: "80%"},
		{Name: "tokens", Algorithm: "fixed_window", Rate: 10000, Per: api.Month},
		{Algorithm: "concurrency", Max: 100},
	}})
	var inFlight, denied atomic.Int64
	respond, release := context.WithCancel(t.Context())
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		inFlight.Add(1)
		<-respond.Done()
		io.WriteString(w, `{"usage":{"prompt_tokens":10,"completion_tokens":93}}`)
	}))
	t.Cleanup(provider.Close)
	gateway := startGateway(t, fmt.Sprintf("endpoints: [%s]\nopenai: %s\n"+
		"customers: {key: {name: acme, policy: %s}}\nmodels: {m: {input: 1, output: 1}}",
		c.nodes[0].URL(), provider.URL, p.Name))
	ask := func(int) error {
		body := strings.NewReader(`{"model":"m","max_tokens":93}`)
		req, _ := http.NewRequest(http.MethodPost, gateway.URL()+"/v1/chat/completions", body)
		req.Header.Set("X-Api-Key", "key")
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			return err
		}
		if resp.StatusCode == http.StatusTooManyRequests {
			denied.Add(1)
		}
		return resp.Body.Close()
	}
	waitForDecisions := func(n int64) {
		testutil.Eventually(t, "the requests are decided", func() bool { return inFlight.Load()+denied.Load() >= n })
	}
	leader := c.leaderOf(t, "acme")
	waitForEarly := startCallers(t, 35, ask)
	waitForDecisions(20)
	leader.kill()
	waitForLate := startCallers(t, 65, ask)
	leader.start(t)
	waitForDecisions(100)
	release()
	waitForEarly()
	waitForLate()
	gateway.terminate(t)
	leader.waitReady(t)

	other := c.others(leader)[0]
	limits := other.mustPeek(t, p.Name, "acme").Limits
	testutil.Equal(t, "admitted requests", inFlight.Load(), 40)
	testutil.Equal(t, "tokens left", limits[1].Remaining, 10000-40*103)
	testutil.Equal(t, "free permits", limits[2].Remaining, 100)
	testutil.EventuallyOK(t, "there is exactly one warning", func() error {
		resp, err := http.Get(other.URL() + "/v1/events?follow=false")
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if events, _ := io.ReadAll(resp.Body); strings.Count(string(events), p.Name+`","key":"acme"`) != 1 {
			return fmt.Errorf("the events are:\n%s", events)
		}
		return nil
	})
}

func startGateway(t *testing.T, config string) *node {
	dir := t.TempDir()
	n := newNode(t, dir, "gateway")
	bin, err := process.Build("examples/llm-gateway")
	testutil.Must(t, errors.Join(err, os.WriteFile(dir+"/config", []byte(config+"\nlisten: "+n.HTTP), 0o600)))
	n.Bin, n.Args = bin, []string{"-config", dir + "/config"}
	n.start(t)
	testutil.EventuallyOK(t, "the gateway listens", func() error { _, err := http.Head(n.URL()); return err })
	return n
}

package activity

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestAShardIsLeaderlessOnlyIfNoNodeKnowsBetter(t *testing.T) {
	// A node starts at a second, and lacks a leader from one second until another.
	type view struct{ start, from, until time.Duration }
	for name, tc := range map[string]struct {
		n1, n2 view
		after  time.Duration
		want   string
	}{
		"an outage":                   {view{0, 20, 55}, view{0, 21, 56}, time.Minute, "21s-55s "},
		"an ongoing outage":           {view{0, 20, 99}, view{0, 20, 99}, time.Minute, "20s-1m0s "},
		"an outage before a start":    {view{55, 0, 0}, view{0, 20, 55}, time.Minute, "20s-55s "},
		"a start during an outage":    {view{0, 0, 55}, view{55, 0, 0}, time.Minute, "10s-55s "},
		"an isolated node":            {view{0, 20, 55}, view{}, time.Minute, ""},
		"a routine start":             {view{0, 0, 3}, view{0, 0, 3}, time.Minute, ""},
		"an outage over an hour back": {view{0, 20, 55}, view{0, 20, 55}, 61 * time.Minute, ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				n1, n2 := twoNodes(t)
				for node, v := range map[*Cluster]view{n1: tc.n1, n2: tc.n2} {
					time.AfterFunc(v.start*time.Second, func() {
						node.Recorder.WatchLeaders(t.Context(), func() bool { return true }, func() bool {
							second := time.Since(began) / time.Second
							return second < v.from || second >= v.until
						})
					})
				}
				time.Sleep(tc.after)
				got := ""
				for _, span := range n1.Traffic(t.Context(), "", nil).Gaps.Leaderless {
					got += fmt.Sprintf("%v-%v ", span.Start.Sub(began), span.End.Sub(began))
				}
				testutil.Equal(t, "the leaderless spans", got, tc.want)
			})
		})
	}
}

func TestTrafficSaysWhenEachNodeStarted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n1, n2 := twoNodes(t)
		time.Sleep(time.Minute)
		n2.Recorder = NewRecorder(Config{})
		time.Sleep(time.Second)
		gaps := n1.Traffic(t.Context(), "", nil).Gaps
		testutil.Equal(t, "the uptime of n1", time.Since(gaps.Started["n1"]), 61*time.Second)
		testutil.Equal(t, "the uptime of n2", time.Since(gaps.Started["n2"]), time.Second)
		testutil.Equal(t, "the known starts", len(gaps.Started), 2)
	})
}

func TestTopNamesTheNodesThatStartedWithinItsWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n1, n2 := twoNodes(t)
		started := func() string { return fmt.Sprint(n1.Top(t.Context(), api.TopDenied, 1, "", nil).Started) }
		time.Sleep(time.Second)
		n2.Recorder = NewRecorder(Config{})
		testutil.Equal(t, "after two restarts", started(), "[n1 n2]")
		time.Sleep(api.TopWindow - time.Second)
		testutil.Equal(t, "a window after the first", started(), "[n2]")
		testutil.Equal(t, "on n2 alone", fmt.Sprint(n2.LocalTop(api.TopDenied, 1, "", nil).Started), "[n2]")
		time.Sleep(time.Second)
		testutil.Equal(t, "a window after the second", started(), "[]")

		n2.Recorder = NewRecorder(Config{IsNewNode: true})
		testutil.Equal(t, "after a node was added", started(), "[]")
		n2.RemovedMembers = func() []string { return []string{"n0"} }
		testutil.Equal(t, "after a node was replaced", started(), "[n2]")
	})
}

func TestANewNodeHasNoGapsUnlessItMayBeAReplacement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := &Cluster{NodeID: "n1", Recorder: NewRecorder(Config{IsNewNode: true})}
		formed := time.Now().Add(3 * leaderDiscovery)
		hasFormed := func() bool { return time.Now().After(formed) }
		go node.Recorder.WatchLeaders(t.Context(), hasFormed, hasFormed)
		time.Sleep(time.Minute)
		gaps := node.Traffic(t.Context(), "", nil).Gaps
		testutil.Equal(t, "the outages", len(gaps.Leaderless), 0)
		testutil.Equal(t, "the starts", len(gaps.Started), 0)

		node.RemovedMembers = func() []string { return []string{"n0"} }
		testutil.Equal(t, "the starts after a removal", len(node.Traffic(t.Context(), "", nil).Gaps.Started), 1)
	})
}

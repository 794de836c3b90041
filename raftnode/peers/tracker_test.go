package peers

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/raftnode/clustertime"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/mesh"
)

func listen(t *testing.T) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testutil.Must(t, err)
	t.Cleanup(func() { l.Close() })
	return l
}

// startTracker starts a node of a cluster.
func startTracker(t *testing.T, id, cluster string, l net.Listener, cfg Config) *Tracker {
	t.Helper()
	cfg.Logger = slog.New(slog.DiscardHandler)
	port := mesh.New(mesh.Config{
		Listener: l, Dial: mesh.DialTCP, Advertise: l.Addr().String(), Logger: cfg.Logger,
		Self: func() mesh.Identity { return mesh.Identity{MemberID: id, ClusterID: cluster} },
	})
	cfg.Port, cfg.Self = port, member.Member{ID: member.ID(id), Raft: l.Addr().String()}
	cfg.SteadyClock = clustertime.NewSteadyClock(clustertime.MonotonicClock)
	cfg.RemovalBegun = func(member.ID) bool { return false }
	if cfg.OnChange == nil {
		cfg.OnChange = func() {}
	}
	if cfg.Status == nil {
		cfg.Status = func() Status { return Status{ClusterID: cluster} }
	}
	b := New(cfg)
	port.Start(b.Handlers())
	t.Cleanup(func() { port.Close() })
	return b
}

func TestAPeerThatIsBackIsAskedAtOnce(t *testing.T) {
	t.Parallel()
	b := startTracker(t, "b", "c1", listen(t), Config{})
	a := startTracker(t, "a", "c1", listen(t), Config{Members: []member.Member{b.cfg.Self}})
	testutil.EventuallyOK(t, "b reaches a", func() error {
		_, err := b.Ask(t.Context(), a.cfg.Self)
		return err
	})
	testutil.Equal(t, "a's pending wake-ups", len(a.askNow), 1)
}

func TestANodeCanMoveWhateverUsesItsOldAddress(t *testing.T) {
	for name, take := range map[string]func(net.Listener){
		"nobody":                    func(l net.Listener) { l.Close() },
		"a machine that hangs":      func(net.Listener) {}, // the kernel accepts
		"another server":            func(l net.Listener) { go http.Serve(l, nil) },
		"another member":            func(l net.Listener) { startTracker(t, "c", "c1", l, Config{}) },
		"a node of another cluster": func(l net.Listener) { startTracker(t, "b", "c2", l, Config{}) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			old := listen(t)
			var moved atomic.Bool
			a := startTracker(t, "a", "c1", listen(t), Config{
				Members:  []member.Member{{ID: "b", Raft: old.Addr().String()}},
				OnChange: func() { moved.Store(true) },
			})
			take(old)
			b := startTracker(t, "b", "c1", listen(t), Config{})
			testutil.Eventually(t, "a learns the new address", func() bool {
				_, _ = b.Ask(t.Context(), a.cfg.Self) // may end before a has checked the old address
				return moved.Load()
			})
			if got := a.Members(); !slices.Equal(got, []member.Member{a.cfg.Self, b.cfg.Self}) {
				t.Errorf("the members are %v, want b at %s", got, b.cfg.Self.Raft)
			}
		})
	}
}

func TestANodeCanChangeTheNameOfItsAddress(t *testing.T) {
	b := startTracker(t, "b", "c1", listen(t), Config{})
	name := strings.Replace(b.cfg.Self.Raft, "127.0.0.1", "localhost", 1)
	a := startTracker(t, "a", "c1", listen(t), Config{Members: []member.Member{{ID: "b", Raft: name}}})
	if _, err := b.Ask(t.Context(), a.cfg.Self); err != nil {
		t.Fatal(err)
	}
	if m, _ := a.Member("b"); m != b.cfg.Self {
		t.Errorf("b is at %s, want %s", m.Raft, b.cfg.Self.Raft)
	}
}

func TestACanceledCheckKeepsTheOldAddress(t *testing.T) {
	known := member.Member{ID: "b", Raft: "127.0.0.1:1"}
	a := startTracker(t, "a", "c1", listen(t), Config{Members: []member.Member{known}})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	moved := Status{Member: member.Member{ID: "b", Raft: "127.0.0.1:2"}, ClusterID: "c1"}
	testutil.Equal(t, "the address of a duplicate", a.record(ctx, moved, "c1"), "")
	if m, _ := a.Member("b"); m != known {
		t.Errorf("b is at %+v, want %+v", m, known)
	}
}

func TestAStatusIsDatedByItsRequest(t *testing.T) {
	var answered time.Time
	b := startTracker(t, "b", "c1", listen(t), Config{Status: func() Status {
		answered = time.Now()
		replicas := []ReplicaStatus{{Group: 0, Applied: 9}, {Group: 1, Applied: 990}, {Group: 2, Applied: 900}}
		return Status{ClusterID: "c1", Replicas: replicas}
	}})
	a := startTracker(t, "a", "c1", listen(t), Config{Members: []member.Member{b.cfg.Self}, Status: func() Status {
		return Status{
			ClusterID: "c1",
			Replicas: []ReplicaStatus{
				{Group: 0, Commit: 5}, {Group: 1, Commit: 1000}, {Group: 2, Commit: 1000}, {Group: 3},
			},
		}
	}})
	if _, ok := a.Status("b"); ok {
		t.Error("b is reachable before it was asked")
	}
	for range 2 {
		answer, err := a.Ask(t.Context(), b.cfg.Self)
		testutil.Must(t, err)
		if s, ok := a.Status("b"); !ok || !s.AskedAt.Before(answered) {
			t.Errorf("b is reachable: %v; the status of %v is dated %v", ok, answered, s.AskedAt)
		}
		for group, want := range []bool{true, true, false, false} {
			if a.IsCaughtUp("b", uint32(group)) != want {
				t.Errorf("IsCaughtUp in group %d = %v, want %v", group, !want, want)
			}
		}
		a.MarkDown("b")
		a.record(t.Context(), answer, "c1") // as if it had arrived late
		if _, ok := a.Status("b"); ok || a.IsCaughtUp("b", 0) {
			t.Error("b is reachable after its process has ended")
		}
	}
}

func TestAnOvertakenStatusDoesNotUndoADrain(t *testing.T) {
	b := member.Member{ID: "b"}
	a := New(Config{Members: []member.Member{b}})
	answer := Observation{AskedAt: time.Now()}
	for _, step := range []struct {
		what   string
		status Status
		want   bool
	}{
		{"the first answer", Status{ProcessID: "p", Serial: 1, Observation: answer}, false},
		{"the drain", Status{ProcessID: "p", Serial: 4, MustNotLead: true}, true},
		{"a late answer", Status{ProcessID: "p", Serial: 2, Observation: answer}, true},
		{"a late request", Status{ProcessID: "p", Serial: 3}, true},
		{"a restart", Status{ProcessID: "q", Serial: 1, Observation: answer}, false},
	} {
		step.status.Member = b
		a.update(b, step.status)
		testutil.Equal(t, "draining after "+step.what, a.members[b.ID].MustNotLead, step.want)
	}
}

func TestMembersComeAndGoWithTheirGroups(t *testing.T) {
	b := startTracker(t, "b", "c1", listen(t), Config{})
	var joined []member.Member
	var a *Tracker
	reported := 0 // members at the last call of OnChange
	a = startTracker(t, "a", "c1", listen(t), Config{
		RaftMembers: func() []member.Member { return joined },
		OnChange:    func() { reported = len(a.Members()) },
	})
	joined = []member.Member{a.cfg.Self, b.cfg.Self}
	a.AskAll(t.Context())
	if _, ok := a.Status("b"); !ok {
		t.Error("a new member was not asked")
	}
	joined = nil // not known, as after a start
	a.AskAll(t.Context())
	if _, ok := a.Member("b"); !ok {
		t.Error("a member was forgotten too early")
	}
	joined = []member.Member{a.cfg.Self}
	a.AskAll(t.Context())
	if _, ok := a.Member("b"); ok {
		t.Error("a member that has left was not forgotten")
	}
	testutil.Equal(t, "the members at the last change", reported, 1)
}

func TestAPeerThatNeverAnswersIsSilentAfterAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := New(Config{Members: []member.Member{{ID: "b"}}})
		if a.IsSilent("b") {
			t.Error("a peer counts as silent before it had time to answer")
		}
		time.Sleep(ReachableFor)
		if !a.IsSilent("b") {
			t.Error("a peer that never answered doesn't count as silent")
		}
	})
}

func TestStrangersCannotHideANewNode(t *testing.T) {
	a := New(Config{RemovalBegun: func(member.ID) bool { return false }})
	ask := func(id string) {
		m := member.Member{ID: member.ID(id), Raft: "h:1", HTTP: "http://h:2"}
		a.record(t.Context(), Status{ClusterID: "c1", Member: m}, "c1")
	}
	for range 10_000 {
		ask("mine")
		for i := range MaxJoiners {
			ask(fmt.Sprint(i))
		}
		list := a.Joiners()
		if len(list) > MaxJoiners {
			t.Fatalf("got %d joiners, want at most %d", len(list), MaxJoiners)
		}
		if slices.ContainsFunc(list, func(m member.Member) bool { return m.ID == "mine" }) {
			return
		}
	}
	t.Error("a node was never listed")
}

func TestNodesWithTheSameIDAreBothListed(t *testing.T) {
	a := New(Config{RemovalBegun: func(id member.ID) bool { return id == "removed" }})
	for _, m := range []member.Member{
		{ID: "n4", Raft: "mine:1", HTTP: "http://mine:2"}, {ID: "n4", Raft: "other:1", HTTP: "http://other:2"},
		{ID: "removed", Raft: "h:1", HTTP: "http://h:2"}, {ID: "n5", Raft: "\x1b[2J:1", HTTP: "http://h:2"}, {ID: "n6"},
	} {
		a.record(t.Context(), Status{ClusterID: "c1", Member: m}, "c1")
	}
	if list := a.Joiners(); len(list) != 2 || list[0].Raft != "mine:1" || list[1].Raft != "other:1" {
		t.Errorf("got %+v, want only the two nodes named n4", list)
	}
}

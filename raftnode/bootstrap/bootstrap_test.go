package bootstrap

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"syscall"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/util/lookup"
	"github.com/rlstore/rlstore/raftnode/clustertime"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/mesh"
	"github.com/rlstore/rlstore/raftnode/peers"
)

func TestNodesThatDisagreeStartNoCluster(t *testing.T) {
	founder := func(name string) Config { return Config{Name: name, Expect: 3, Shards: 4} }
	for _, tt := range []struct {
		name   string
		others []Config
		says   string
		fatal  bool
	}{
		{"this node's name twice", []Config{founder("n1")}, "has the same id as this one, n1", true},
		{"another name twice", []Config{founder("n2"), founder("n2")}, "both have the id n2", false},
		{"another number of nodes", []Config{founder("n2"), {Name: "n3", Expect: 2, Shards: 4}},
			"node n3 has --bootstrap-expect 2 and --shards 4, but this node has 3 and 4", false},
		{"another number of shards", []Config{founder("n2"), {Name: "n3", Expect: 3, Shards: 5}},
			"node n3 has --bootstrap-expect 3 and --shards 5, but this node has 3 and 4", false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			b := listeningNode(t, founder("n1"))
			for _, other := range tt.others {
				b.cfg.Join = append(b.cfg.Join, listeningNode(t, other).cfg.Self.Raft)
			}
			var err error
			testutil.EventuallyOK(t, "the node says "+tt.says, func() error { // a status request can time out
				if err = b.joinOrStart(t.Context()); !strings.Contains(fmt.Sprint(err), tt.says) {
					return fmt.Errorf("it says %v", err)
				}
				return nil
			})
			wantNoCluster(t, b, err, tt.says, tt.fatal)
			testutil.Equal(t, "the plan", b.nodeFile.Get().Plan, nil)
		})
	}
}

func TestOnlyAnAddressWithoutANodeHoldsUpNobody(t *testing.T) {
	for cause, holdsUp := range map[error]bool{
		syscall.ECONNREFUSED:             false,
		&net.DNSError{IsNotFound: true}:  false,
		&net.DNSError{IsTemporary: true}: true,
		syscall.EHOSTUNREACH:             true,
		syscall.ECONNRESET:               true,
		context.DeadlineExceeded:         true,
		&tls.CertificateVerificationError{Err: errors.New("has expired")}: true,
		&mesh.RefusedError{Reason: "has a newer format"}:                  true,
	} {
		b := &Bootstrap{cfg: Config{Expect: 3, Join: []string{"old:9101"}}}
		failures := map[string]error{"old:9101": &net.OpError{Op: "dial", Err: cause}, "unlisted:9101": cause}
		doubt := b.doubtAfter(nil, failures)
		if strings.Contains(doubt, "old:9101") != holdsUp || strings.Contains(doubt, "unlisted") {
			t.Errorf("%#v: the doubt is %q", cause, doubt)
		}
	}
}

// The coordinator may have started the planned cluster, and may count on this node's vote.
func TestANodeThatHasAcceptedAPlanJoinsNoOtherCluster(t *testing.T) {
	b := listeningNode(t, Config{Name: "n2", Expect: 2, Shards: 4})
	testutil.Must(t, b.acceptPlan(&member.Plan{
		ClusterID: member.NewClusterID(), Shards: 4, Members: []member.Member{{ID: "n1", Raft: "n1:9101"}, b.cfg.Self},
	}))
	stranger := peers.Status{Member: member.Member{ID: "n3", Raft: "127.0.0.1:1"}, ClusterID: member.NewClusterID()}
	wantNoCluster(t, b, b.join(t.Context(), []peers.Status{stranger}), "has agreed to start a different cluster", true)
}

func TestANameInJoinStandsForAllItsNodes(t *testing.T) {
	b := listeningNode(t, Config{Name: "n1", Expect: 1})
	_, port, _ := net.SplitHostPort(b.cfg.Self.Raft)
	ips := map[string]string{"self": "127.0.0.1"}
	for i, name := range []string{"n2", "n3", "silent", "refusing"} {
		ips[name] = testutil.OwnLoopback(i + 1)
	}
	silent, err := net.Listen("tcp", ips["silent"]+":"+port)
	if err != nil {
		testutil.SkipOrFail(t, "this needs another loopback address: %v", err)
	}
	defer silent.Close()
	for _, name := range []string{"n2", "n3"} {
		listeningNode(t, Config{Name: name, Expect: 1, Self: member.Member{Raft: ips[name] + ":" + port}})
	}
	b.cfg.Join = []string{"all:" + port}
	for hosts, want := range map[string]string{
		"self n2 n3 refusing": "3 nodes, doubt: false",
		"self n2 n3 silent":   "3 nodes, doubt: true",
		"silent n2":           "1 nodes, doubt: false", // a machine with two addresses
		"self silent":         "1 nodes, doubt: true",  // only itself, beside a frozen cluster
		"self refusing":       "1 nodes, doubt: true",
	} {
		var found []string
		for host := range strings.FieldsSeq(hosts) {
			found = append(found, ips[host])
		}
		b.cfg.Names = lookup.New(func(context.Context, string) ([]string, error) { return found, nil })
		testutil.EventuallyOK(t, hosts, func() error { // a status request can time out
			answers, err := b.askEach(t.Context(), b.cfg.Join[0])
			if got := fmt.Sprintf("%d nodes, doubt: %t", len(answers), err != nil); got != want {
				return fmt.Errorf("got %s, want %s", got, want)
			}
			return nil
		})
	}
}

func wantNoCluster(t *testing.T, b *Bootstrap, err error, says string, fatal bool) {
	t.Helper()
	testutil.Contains(t, "the error", fmt.Sprint(err), says)
	testutil.Equal(t, "the error is fatal", errors.As(err, new(*fatalError)), fatal)
	testutil.Equal(t, "the cluster", b.nodeFile.Get().ClusterID, "")
}

// listeningNode returns a new node that answers requests for its status, but does nothing on its own.
func listeningNode(t *testing.T, cfg Config) *Bootstrap {
	t.Helper()
	data, err := disk.Open(t.TempDir())
	testutil.Must(t, err)
	t.Cleanup(func() { data.Close() })
	nodeFile, err := LoadOrCreate(data, cfg)
	testutil.Must(t, err)
	l, err := net.Listen("tcp", cmp.Or(cfg.Self.Raft, "127.0.0.1:0"))
	testutil.Must(t, err)
	cfg.Self = member.Member{ID: nodeFile.Get().MemberID, Raft: l.Addr().String()}

	logger := slog.New(slog.DiscardHandler)
	port := mesh.New(mesh.Config{
		Listener: l, Dial: mesh.DialTCP, Advertise: cfg.Self.Raft, Logger: logger,
		Self: func() mesh.Identity { return mesh.Identity{MemberID: string(cfg.Self.ID)} },
	})
	tracker := peers.New(peers.Config{
		Self: cfg.Self, Port: port, SteadyClock: clustertime.NewSteadyClock(clustertime.MonotonicClock), Logger: logger,
		Status:       func() peers.Status { return peers.Status{BootstrapExpect: cfg.Expect, Shards: cfg.Shards} },
		RemovalBegun: func(member.ID) bool { return false },
	})
	port.Start(tracker.Handlers())
	t.Cleanup(func() { port.Close() })
	return New(cfg, nodeFile, port, tracker, logger)
}

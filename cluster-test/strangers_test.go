//go:build check

package clustertest

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// Strangers hold 3,000 silent connections to a node's Raft port, and reconnect when they lose one. The node
// is limited to 1,024 open files, as on many systems.
func TestSilentConnectionsDoNotKeepANodeFromBecomingReady(t *testing.T) {
	// The port closes the oldest handshakes of the busiest address, so strangers must not share one with the nodes.
	elsewhere := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}
	l, err := net.ListenTCP("tcp", elsewhere)
	if err != nil {
		testutil.SkipOrFail(t, "this needs another loopback address: %v", err)
	}
	l.Close()
	stranger := net.Dialer{LocalAddr: elsewhere}
	for _, name := range []string{"plaintext", "TLS"} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, nil)
			if name == "TLS" {
				for n, certs := range c.createCerts(t) {
					n.Args, n.TLS = append(n.Args, certs), true
				}
			}
			victim := c.nodes[0]
			victim.Args = append([]string{"-c", `ulimit -n 1024 && exec "$0" "$@"`, victim.Bin}, victim.Args...)
			victim.Bin = "/bin/sh"
			c.startForTest(t)
			victim.terminate(t)
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			var connected atomic.Int64
			wait := startCallers(t, 3000, func(int) error {
				for ctx.Err() == nil {
					conn, err := stranger.DialContext(ctx, "tcp", victim.Raft)
					if err != nil {
						outage(50 * time.Millisecond) // the node is still down
						continue
					}
					connected.Add(1)
					end := context.AfterFunc(ctx, func() { conn.Close() })
					conn.Read(make([]byte, 1))
					end()
					conn.Close()
				}
				return nil
			})
			victim.start(t)
			testutil.Eventually(t, "all strangers have connected", func() bool { return connected.Load() >= 3000 })
			victim.waitReady(t)
			stop()
			wait()
		})
	}
}

func TestStrangersGetNoDataAndNoVote(t *testing.T) {
	t.Parallel()
	c := startCluster(t, nil)
	p := c.putTokens(t, 100)
	c.nodes[0].mustTake(t, api.TakeRequest{Policy: p.Name, Key: "secret"})
	// More than half of all nodes would be strangers.
	var strangers []*node
	for i := range 4 {
		s := newNode(t, c.root, fmt.Sprintf("s%d", i), "--bootstrap-expect=3", "--join="+c.nodes[0].Raft)
		s.start(t)
		strangers = append(strangers, s)
	}
	for _, n := range c.nodes {
		n.waitForStatus(t, "every member lists the strangers", func(s api.Cluster) bool { return len(s.Waiting) == 4 })
	}
	for _, s := range strangers {
		advice := "run 'rlstore cluster approve " + s.ID + "'"
		s.waitNotReady(t, advice)
		s.waitForLog(t, 0, advice)
		var top api.Top
		if err := s.call("GET", "/v1/top?by=taken", nil, &top); err != nil || len(top.Keys) > 0 {
			t.Errorf("a stranger knows the keys %+v, %v", top.Keys, err)
		}
		if err := s.call("GET", "/v1/policies", nil, nil); api.AsProblem(err).Code != api.NoLeader {
			t.Errorf("a stranger was asked for the policies: %v, want %s", err, api.NoLeader)
		}
	}
	if err := strangers[0].call("POST", "/v1/cluster/members", api.MemberRequest{ID: "s0"}, nil); err == nil {
		t.Error("a stranger has approved itself")
	}
	for _, s := range strangers {
		s.kill()
	}
	if err := c.allVote(); err != nil {
		t.Error(err)
	}
	c.nodes[1].wantLeft(t, p.Name, "secret", 99)
}

// A member of another cluster restarts with --join pointing at this one. Both clusters keep working.
func TestANodeOfAnotherClusterIsRefused(t *testing.T) {
	// This test is not parallel: nodes throttle warnings about handshakes, so other tests could hide this one.
	c := sharedCluster(t)
	p := c.putTokens(t, 100)
	before, err := c.nodes[0].status()
	testutil.Must(t, err)

	root := newDir(t)
	stranger := newNode(t, root, "stranger", "--bootstrap-expect=1")
	stranger.startAndWait(t)
	other := stranger.putBucketPolicy(t, unique("strangers"), 1, year, 50)
	stranger.mustTake(t, api.TakeRequest{Policy: other.Name, Key: "k", Cost: new(int64(20))})
	stranger.terminate(t)

	from := c.nodes[0].Log.Size()
	strangerFrom := stranger.Log.Size()
	stranger.Args = append(stranger.Args, "--join="+c.nodes[0].Raft)
	stranger.startAndWait(t)
	c.nodes[0].waitForLog(t, from, "another cluster")
	c.nodes[0].waitForLog(t, from, "stranger")
	c.nodes[0].waitForWarning(t, "a node of another cluster has tried to connect")
	stranger.waitForLog(t, strangerFrom, "another cluster")

	if d := c.nodes[1].mustTake(t, api.TakeRequest{Policy: p.Name, Key: "k"}); d.Remaining != 99 {
		t.Errorf("%d tokens left in this cluster, want 99", d.Remaining)
	}
	if d := stranger.mustTake(t, api.TakeRequest{Policy: other.Name, Key: "k"}); d.Remaining != 29 {
		t.Errorf("%d tokens left in the other cluster, want 29", d.Remaining)
	}
	after, err := c.nodes[0].status()
	testutil.Must(t, err)
	if len(after.Nodes) != 3 || after.ClusterID != before.ClusterID {
		t.Errorf("the cluster is now %+v, was %+v", after.Nodes, before.Nodes)
	}
}

// garbage returns messages that are invalid or incomplete on both ports.
func garbage(rng *rand.Rand) [][]byte {
	noise := func(n int) []byte {
		b := make([]byte, n)
		for i := range b {
			b[i] = byte(rng.Uint32())
		}
		return b
	}
	hello := func(protocol, version byte, rest []byte) []byte { return append([]byte{protocol, version}, rest...) }
	huge := append(binary.AppendUvarint(noise(20), 1<<62), noise(64)...)
	return [][]byte{
		{}, {0}, {'R'}, {'C', 1}, // half open
		hello('R', 1, noise(7)), hello('C', 1, noise(200)), hello('R', 1, huge), hello('R', 9, nil),
		[]byte("GET / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"),
		[]byte("POST /v1/take HTTP/1.1\r\nHost: x\r\n"),
		[]byte("\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03"),
		noise(16), noise(64 << 10), make([]byte, 64<<10),
	}
}

// sendAndKeepOpen sends a message over a new connection, which it closes when the test ends.
func sendAndKeepOpen(t *testing.T, addr string, message []byte) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	testutil.Must(t, err)
	t.Cleanup(func() { conn.Close() })
	// Writing may fail, because the node can close the connection.
	_ = conn.SetWriteDeadline(time.Now().Add(time.Second))
	_, _ = conn.Write(message)
	return conn
}

// Garbage and half-open connections on both ports of all nodes fail no take, and the nodes close
// them.
func TestGarbageOnThePortsDoesNoHarm(t *testing.T) {
	t.Parallel()
	c := sharedCluster(t)
	p := c.putTokens(t, 100)
	var open []net.Conn
	for _, message := range slices.Repeat(garbage(newRand(t)), 4) {
		for _, n := range c.nodes {
			open = append(open, sendAndKeepOpen(t, n.HTTP, message), sendAndKeepOpen(t, n.Raft, message))
		}
	}
	h := newHistory(p)
	startCallers(t, 150, func(i int) error {
		return h.takeOverHTTP(c.nodes[i%3], p.Name, "k")
	})()
	c.wantSpent(t, h, p, "k", 100)
	for _, n := range c.nodes {
		n.waitReady(t) // a shard is briefly unavailable while leaders are rebalanced
	}
	deadline := time.Now().Add(waitTimeout)
	for _, conn := range open {
		_ = conn.SetReadDeadline(deadline)
		if _, err := io.Copy(io.Discard, conn); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%s did not close a garbage connection within %v", conn.RemoteAddr(), waitTimeout)
		}
	}
	c.wantSpent(t, h, p, "k", 100)
}

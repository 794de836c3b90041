package mesh

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestANodeRefusesConnectionsThatAreNotForIt(t *testing.T) {
	const stream, call = true, false
	for _, c := range []struct {
		from, to  int // clusters
		node      string
		group     uint32
		stream    bool
		says      string // "" if it is accepted
		retryable bool
	}{
		{from: 1, to: 1, group: 1, stream: stream},
		{from: 1, to: 1, stream: call},
		{from: 0, to: 1, stream: call},
		{from: 1, to: 0, stream: call},
		{from: 1, to: 2, group: 1, stream: stream, says: "belongs to another cluster"},
		{from: 1, to: 2, stream: call, says: "belongs to another cluster"},
		{from: 1, to: 1, node: "n2", group: 1, stream: stream, says: ", not n2", retryable: true},
		{from: 1, to: 1, node: "n2", stream: call, says: ", not n2", retryable: true},
		{from: 1, to: 1, group: 3, stream: stream, says: "does not know about shard 3 yet", retryable: true},
		{from: 1, to: 0, group: 1, stream: stream, says: "is not in a cluster yet", retryable: true},
		{from: 0, to: 0, group: 1, stream: stream, says: "is not in a cluster yet", retryable: true},
		{from: 0, to: 1, group: 1, stream: stream, says: "is in a cluster, but the connecting node is not"},
	} {
		a, b := newTestPort(t, c.from, nil), newTestPort(t, c.to, func(p *Port) { p.handle(1, echo) })
		b.AddGroup(1)
		addr := b.addr
		if c.node != "" {
			addr = AddrOf(c.node, addr)
		}
		var err error
		if c.stream {
			_, err = a.AddGroup(c.group).Dial(raft.ServerAddress(addr), time.Minute)
		} else if _, err = a.Call(t.Context(), addr, 1, nil); err != nil && !errors.Is(err, ErrNotSent) {
			t.Errorf("%+v: %v; want not sent", c, err)
		}
		var refused *RefusedError
		switch {
		case c.says == "" && err != nil:
			t.Errorf("%+v: %v", c, err)
		case c.says == "":
		case !errors.As(err, &refused) || refused.Retryable != c.retryable || !strings.Contains(err.Error(), c.says) ||
			!strings.Contains(err.Error(), b.addr):
			t.Errorf("%+v: %v", c, err)
		case !c.retryable && !strings.Contains(b.logged(), c.says):
			t.Errorf("%+v: the other node logged %q", c, b.logged())
		}
	}
}

func TestTheLogSaysWhatConnectsInsteadOfANode(t *testing.T) {
	good := hello{protocol: protocolCalls, From: Identity{ClusterID: "c1", MemberID: "n1"}}.encode()
	flipped := bytes.Clone(good)
	flipped[len(flipped)-6] ^= 1
	other := bytes.Clone(good)
	other[1] = protocolVersion + 1
	for name, c := range map[string]struct {
		bytes string
		hangs bool // it sends no more and stays open
		says  string
	}{
		"HTTP":          {"GET / HTTP/1.1\r\nHost: x\r\n\r\n", false, "sent an HTTP request"},
		"TLS":           {"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03", false, "a TLS handshake"},
		"random":        {"\xde\xad\xbe\xef", false, "it began with 0xdeadbeef"},
		"a flipped bit": {string(flipped), false, "a bad checksum"},
		"cut short":     {string(good[:12]), false, "unexpected EOF"},
		"too long":      {string([]byte{'C', protocolVersion, 0xff, 0xff}), false, "its handshake is 65535 bytes"},
		"another version": {string(other), false,
			fmt.Sprintf("uses version %d of the node-to-node protocol, not %d", protocolVersion, protocolVersion+1)},
		"silent": {"", true, "did not finish the handshake in time"},
		"stuck":  {string(good[:12]), true, "did not finish the handshake in time"},
	} {
		t.Run(name, func(t *testing.T) {
			p := newTestPort(t, 1, func(p *Port) {
				if c.hangs {
					p.handshakeTimeout = 50 * time.Millisecond
				}
			})
			conn, err := net.Dial("tcp", p.addr)
			testutil.Must(t, err)
			defer conn.Close()
			io.WriteString(conn, c.bytes)
			if !c.hangs {
				conn.(*net.TCPConn).CloseWrite()
			}
			conn.SetReadDeadline(time.Now().Add(time.Minute))
			if _, err := io.Copy(io.Discard, conn); errors.Is(err, os.ErrDeadlineExceeded) {
				t.Error("the connection stays open")
			}
			l := p.logged()
			testutil.Equal(t, "warnings", strings.Count(l, "level=WARN"), 1)
			if !strings.Contains(l, c.says) || !strings.Contains(l, conn.LocalAddr().String()) {
				t.Errorf("the log has %q; want one line with %q and the address", l, c.says)
			}
		})
	}
}

func TestBadConnectionsCannotFloodTheLog(t *testing.T) {
	p := newTestPort(t, 1, nil)
	for range 50 {
		conn, err := net.Dial("tcp", p.addr)
		testutil.Must(t, err)
		io.WriteString(conn, "nonsense")
		io.Copy(io.Discard, conn)
		conn.Close()
	}
	if n := strings.Count(p.logged(), "level=WARN"); n < 1 || n > 15 {
		t.Errorf("50 bad connections logged %d lines, want 1 to 15", n)
	}
}

func TestAnHTTPRequestLearnsThatThePortIsWrong(t *testing.T) {
	p := newTestPort(t, 1, nil)
	resp, err := http.Get("http://" + p.addr + "/v1/cluster")
	testutil.Must(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	testutil.Equal(t, "the status", resp.StatusCode, http.StatusBadRequest)
	if err != nil || !strings.Contains(string(text), "send requests to the HTTP port") {
		t.Errorf("%s: %q, %v", resp.Status, text, err)
	}
}

func TestTheErrorSaysWhatAnsweredInsteadOfANode(t *testing.T) {
	for answer, says := range map[string]string{
		"SSH-2.0-OpenSSH_9.9\r\n": "is not an rlstore node",
		"":                        "closed the connection during the handshake",
		"silence":                 "did not finish the handshake",
		string((&RefusedError{Reason: "has a \x1b[31mred\xff message"}).answer()): "has a ?[31mred? message",
	} {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		testutil.Must(t, err)
		p := newTestPort(t, 1, func(p *Port) {
			if answer == "silence" {
				p.handshakeTimeout = 50 * time.Millisecond
			}
		})
		go func() {
			if c, err := ln.Accept(); err == nil {
				readHello(c)
				if answer == "silence" {
					c.Read(make([]byte, 1))
				}
				io.WriteString(c, answer)
				c.Close()
			}
		}()
		_, err = p.Call(t.Context(), ln.Addr().String(), 1, nil)
		if !errors.Is(err, ErrNotSent) || !strings.Contains(err.Error(), says) {
			t.Errorf("answered with %q: %v; want %q", answer, err, says)
		}
		ln.Close()
	}
}

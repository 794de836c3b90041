package replica

import (
	"errors"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
)

func TestRaftsMainGoroutineProcessesHeartbeats(t *testing.T) {
	nodes := openTransports(t, "a", "b")
	nodes[1].SetHeartbeatHandler(func(raft.RPC) { t.Error("a heartbeat went to the handler") })
	var resp raft.AppendEntriesResponse
	ended := nodes[0].appendTo(raft.AppendEntriesRequest{Term: 7}, &resp)
	rpc, args := nextAppend(t, nodes[1])
	if args.Term != 7 {
		t.Errorf("got %+v, want term 7", args)
	}
	rpc.Respond(&raft.AppendEntriesResponse{Term: 8}, nil)
	if err := <-ended; err != nil || resp.Term != 8 {
		t.Errorf("got %+v and error %v, want term 8", resp, err)
	}
}

func TestANodeRefusesCallsForAnUnknownNodeAtItsAddress(t *testing.T) {
	nodes := openTransports(t, "a", "b")
	m, ok := nodes[0].peers.Member("b")
	if !ok {
		t.Fatal("b is unknown")
	}
	at := raft.ServerAddress(m.Raft)
	head := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("a")}
	go func() {
		for {
			select {
			case rpc := <-nodes[1].Consumer():
				t.Errorf("b got %T", rpc.Command)
				rpc.Respond(nil, errors.New("not for me"))
			case <-nodes[1].ctx.Done():
				return
			}
		}
	}()
	for name, call := range map[string]func() error{
		"AppendEntries": func() error {
			return nodes[0].AppendEntries("gone", at,
				&raft.AppendEntriesRequest{RPCHeader: head, Term: 7, PrevLogEntry: 3}, &raft.AppendEntriesResponse{})
		},
		"InstallSnapshot": func() error {
			return nodes[0].InstallSnapshot("gone", at, &raft.InstallSnapshotRequest{RPCHeader: head, Term: 7, Size: 1},
				&raft.InstallSnapshotResponse{}, strings.NewReader("s"))
		},
		"RequestVote": func() error {
			return nodes[0].RequestVote("gone", at, &raft.RequestVoteRequest{RPCHeader: head, Term: 7}, &raft.RequestVoteResponse{})
		},
		"RequestPreVote": func() error {
			return nodes[0].RequestPreVote("gone", at,
				&raft.RequestPreVoteRequest{RPCHeader: head, Term: 7}, &raft.RequestPreVoteResponse{})
		},
		"TimeoutNow": func() error {
			return nodes[0].TimeoutNow("gone", at, &raft.TimeoutNowRequest{RPCHeader: head}, &raft.TimeoutNowResponse{})
		},
	} {
		if err := call(); err == nil || !strings.Contains(err.Error(), "is b, not gone") {
			t.Errorf("%s: got %v, want a refusal by b", name, err)
		}
	}
}

func TestVotesAndHandOversAreRepeatedOverClosedConnections(t *testing.T) {
	nodes := openTransports(t, "a", "b")
	a, b := nodes[0], nodes[1]
	head := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("a"), Addr: []byte("the address of a")}
	go func() {
		for {
			select {
			case rpc := <-b.Consumer():
				switch rpc.Command.(type) {
				case *raft.AppendEntriesRequest:
					rpc.Respond(&raft.AppendEntriesResponse{Term: 7, Success: true}, nil)
				case *raft.RequestVoteRequest:
					rpc.Respond(&raft.RequestVoteResponse{Term: 7, Granted: true}, nil)
				case *raft.RequestPreVoteRequest:
					rpc.Respond(&raft.RequestPreVoteResponse{Term: 7, Granted: true}, nil)
				default:
					rpc.Respond(&raft.TimeoutNowResponse{RPCHeader: head}, nil)
				}
			case <-b.ctx.Done():
				return
			}
		}
	}()
	for _, call := range []struct {
		name string
		make func() error
	}{
		{"RequestVote", func() error {
			return a.RequestVote("b", "nowhere", &raft.RequestVoteRequest{RPCHeader: head, Term: 7}, &raft.RequestVoteResponse{})
		}},
		{"RequestPreVote", func() error {
			return a.RequestPreVote("b", "nowhere", &raft.RequestPreVoteRequest{RPCHeader: head, Term: 7}, &raft.RequestPreVoteResponse{})
		}},
		{"TimeoutNow", func() error {
			return a.TimeoutNow("b", "nowhere", &raft.TimeoutNowRequest{RPCHeader: head}, &raft.TimeoutNowResponse{})
		}},
	} {
		var resp raft.AppendEntriesResponse
		if err := <-a.appendTo(raft.AppendEntriesRequest{Term: 7, Entries: []*raft.Log{{Index: 1, Term: 7}}}, &resp); err != nil {
			t.Fatal(err)
		}
		b.ln.endConns()
		if err := call.make(); err != nil {
			t.Errorf("%s over a closed connection: %v", call.name, err)
		}
	}
	b.ln.endConns()
	b.port.Close()
	if err := a.TimeoutNow("b", "nowhere", &raft.TimeoutNowRequest{RPCHeader: head}, &raft.TimeoutNowResponse{}); err == nil {
		t.Error("a call to a stopped node succeeded")
	}
}

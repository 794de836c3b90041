package sim

import (
	"bytes"
	"context"
	"net"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"
)

// This file reads the calls of leaders from the network, to cause and count the rare ways in which a pipeline ends.

// Keys of [Summary.Ops].
const (
	fullCalls    = "full calls"
	refusedCalls = "refused calls"
)

// fullCallEntries is maxCallEntries of raftnode/replica.
const fullCallEntries = 512

// pipelineRecord counts calls in the pipelines of all nodes.
type pipelineRecord struct {
	refuseEvery int64       // one of so many overlapping calls is rejected; with 0, no connection is tapped
	spared      atomic.Bool // none is rejected for now

	overlapping atomic.Int64
	full        atomic.Int64 // large calls that succeeded, and with which the leader ended the pipeline
	refused     atomic.Int64 // in the leader's term, as the first failure of a pipeline
}

type dialFunc = func(context.Context, string) (net.Conn, error)

func (r *pipelineRecord) tap(dial dialFunc) dialFunc {
	if r.refuseEvery == 0 {
		return dial
	}
	return func(ctx context.Context, addr string) (net.Conn, error) {
		c, err := dial(ctx, addr)
		if err != nil {
			return nil, err
		}
		return &tappedConn{conn: c.(*conn), record: r}, nil
	}
}

// tappedConn follows the calls of AppendEntries on a connection, and ignores everything else.
type tappedConn struct {
	*conn
	record *pipelineRecord

	mu             sync.Mutex // guards the rest
	sent, received []byte     // the beginning of a call, and of an answer
	terms          []uint64   // of the calls in flight
	lastEntries    int        // in the last call
	isPipeline     bool       // calls have overlapped
	hasEnded       bool       // the pipeline
}

var msgpack codec.MsgpackHandle

// Write implements net.Conn.
func (c *tappedConn) Write(b []byte) (int, error) {
	if c.noteCall(b) && !c.record.spared.Load() && c.record.overlapping.Add(1)%c.record.refuseEvery == 0 {
		b = withoutPreviousTerm(b)
	}
	return c.conn.Write(b)
}

// withoutPreviousTerm makes a call follow an entry of term 0, which no log has. Without this help, a follower rejects a
// call in its own term only if it loses entries just before the pipeline connects.
func withoutPreviousTerm(call []byte) []byte {
	call = bytes.Clone(call)
	if _, term, _ := bytes.Cut(call, []byte("\xabPrevLogTerm")); len(term) > 0 && term[0] < 128 { // it has one byte
		term[0] = 0
	}
	return call
}

// noteCall reports whether b completes a call while another is in flight. The library begins a write for each call.
func (c *tappedConn) noteCall(b []byte) (overlaps bool) {
	const appendEntries = 0 // the first byte of such a call
	c.mu.Lock()
	defer c.mu.Unlock()
	beginsCall := len(b) > 0 && b[0] == appendEntries && bytes.Contains(b, []byte("\xa7Entries"))
	if len(c.sent) == 0 && !beginsCall {
		return false
	}
	c.sent = append(c.sent, b...)
	var call raft.AppendEntriesRequest
	if codec.NewDecoderBytes(c.sent[1:], &msgpack).Decode(&call) != nil {
		return false // more will follow
	}
	overlaps = len(c.terms) > 0
	c.isPipeline = c.isPipeline || overlaps
	c.sent, c.terms, c.lastEntries = c.sent[:0], append(c.terms, call.Term), len(call.Entries)
	return overlaps
}

// Read implements net.Conn.
func (c *tappedConn) Read(b []byte) (int, error) {
	n, err := c.conn.Read(b)
	c.noteAnswers(b[:n])
	return n, err
}

func (c *tappedConn) noteAnswers(b []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.terms) == 0 {
		return
	}
	c.received = append(c.received, b...)
	for len(c.terms) > 0 && len(c.received) > 0 {
		var failure string
		var answer raft.AppendEntriesResponse
		d := codec.NewDecoderBytes(c.received, &msgpack)
		if d.Decode(&failure) != nil || d.Decode(&answer) != nil {
			return // more will follow
		}
		if c.isPipeline && !c.hasEnded && !answer.Success {
			c.hasEnded = true
			if failure == "" && answer.Term == c.terms[0] {
				c.record.refused.Add(1)
			}
		}
		c.received, c.terms = c.received[d.NumBytesRead():], c.terms[1:]
	}
}

// Close implements net.Conn.
func (c *tappedConn) Close() error {
	c.mu.Lock()
	allSucceeded := !c.hasEnded && len(c.terms) == 0
	if c.isPipeline && allSucceeded && c.lastEntries >= fullCallEntries {
		c.record.full.Add(1)
	}
	c.hasEnded = true
	c.mu.Unlock()
	return c.conn.Close()
}

package transport

import (
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/rlstore/rlstore/internal/wire"
)

const (
	// Calls wait this long for a stream, and longer for a slow node, because they would cost it a handshake otherwise.
	// A proxy may never answer an upgrade.
	minUpgradeWait = 200 * time.Millisecond
	maxUpgradeWait = time.Second
	// streamRetryTime is how long the client sends requests after a node has not opened a stream.
	streamRetryTime = time.Minute
)

// acceptOffer upgrades the connection of a response in the background, if that offers a stream. It reports whether it
// does. took is how long the response took.
func (l *link) acceptOffer(conn *http.Client, resp *http.Response, took time.Duration) bool {
	n := l.node
	if resp.StatusCode == http.StatusUnauthorized { // a stream would end with its first batch
		n.streamFailedAt.setNow()
	}
	isOffered := slices.Contains(resp.Header["Upgrade"], wire.CallProtocol) && !resp.Close
	mayStream := isOffered && n.streamFailedAt.age() >= streamRetryTime
	n.lacksStreams.Store(!mayStream)
	if n.IsOnly && !mayStream {
		l.pool.growTo(1)
	}
	if !mayStream || !l.change(pooled, upgrading) {
		return false
	}
	n.transport.tasks.Go(func() { l.upgrade(conn, min(minUpgradeWait+2*took, maxUpgradeWait)) })
	return true
}

// change moves the link on, if it is in the state from.
func (l *link) change(from, to linkState) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.state != from {
		return false
	}
	l.become(to)
	return true
}

// upgrade opens a stream, and serves it until it ends. Calls wait for at most patience.
func (l *link) upgrade(via *http.Client, patience time.Duration) {
	n := l.node
	late := time.AfterFunc(patience, func() {
		n.streamFailedAt.setNow() // or each new link would make its calls wait again
		l.change(upgrading, overdue)
	})
	conn, err := l.askForStream(via)
	late.Stop()
	via.CloseIdleConnections() // if the node has rejected the upgrade
	if err != nil {
		n.streamFailedAt.setNow()
		n.transport.cfg.Logger.Debug("rlstore: a node has not opened a stream", "node", n.String(), "error", err)
		l.endUpgrade(nil)
		return
	}
	defer conn.Close()
	n.streamFailedAt.clear()
	n.gateway.nodeAnswered(call{kind: wire.CallBatch}.path())
	if s := l.endUpgrade(conn); s != nil {
		l.pool.wake()
		l.closeUselessConns()
		s.serve(conn)
	}
}

// endUpgrade returns the link's new stream, unless conn is nil or the link has retired.
func (l *link) endUpgrade(conn io.Writer) *stream {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.state == retired:
	case conn == nil:
		l.become(pooled)
	default:
		l.become(streaming)
		l.stream = newStream(l, conn)
	}
	return l.stream
}

func (l *link) askForStream(via *http.Client) (io.ReadWriteCloser, error) {
	ctx, cancel := context.WithTimeout(l.ctx, requestLife)
	defer cancel()
	req, err := l.node.newCallRequest(ctx, call{kind: wire.CallForwardableBatch})
	if err != nil {
		return nil, err
	}
	req.Header.Set("Connection", "Upgrade")
	req.Header.Set("Upgrade", wire.CallProtocol)
	resp, err := l.node.transport.roundTrip(via, req)
	if err != nil {
		return nil, err
	}
	conn, ok := resp.Body.(io.ReadWriteCloser) // only with status 101
	if !ok {
		resp.Body.Close()
		return nil, errors.New(resp.Status)
	}
	return conn, nil
}

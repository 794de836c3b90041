package client

import (
	"bytes"
	"context"
	"io"
	"net/http/httptrace"
)

// A caller that leaves is told "not applied" if its batch was not sent yet, and that must stay true. So
// attempt.start runs just before the first byte goes out. guardedBody arranges this with any transport.
// guardConnection needs the client's own transport, but saves a write per request.

// plainBody returns the body as a type that net/http recognizes, so that it sends the headers and body in one
// write. Use it with guardConnection.
func (a *attempt) plainBody() io.ReadCloser { return io.NopCloser(bytes.NewReader(a.body)) }

// guardConnection returns a context that calls start when the request gets a connection. If the
// attempt was stopped, it closes the connection. This works only with the client's own transport:
// others may not report connections, or may share them between requests (HTTP/2).
//
// An idle connection may turn out to be closed before anything was written. Then the batch still
// counts as sent.
func (a *attempt) guardConnection(ctx context.Context, cancel context.CancelFunc) context.Context {
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(got httptrace.GotConnInfo) {
		if !a.start() {
			a.closedUnused = true
			cancel() // so that net/http does not try another connection
			got.Conn.Close()
		}
	}})
}

// guardedBody returns a body for use with a custom transport. It calls start on the first read, and fails if
// the attempt was stopped.
func (a *attempt) guardedBody() io.ReadCloser { return &guardedBody{attempt: a, rest: a.body} }

type guardedBody struct {
	attempt *attempt
	started bool
	rest    []byte
}

func (b *guardedBody) Read(p []byte) (int, error) {
	if !b.started && !b.attempt.start() {
		return 0, errStopped
	}
	b.started = true
	if len(b.rest) == 0 {
		return 0, io.EOF
	}
	n := copy(p, b.rest)
	b.rest = b.rest[n:]
	return n, nil
}

func (b *guardedBody) Close() error { return nil }

// start marks the batch as sent. It returns false if the attempt was stopped and must not send anything.
func (a *attempt) start() bool {
	b := a.batch
	b.sender.mu.Lock()
	defer b.sender.mu.Unlock()
	if !a.mustNotSend && b.progress == unsent {
		b.progress = sent
	}
	return !a.mustNotSend
}

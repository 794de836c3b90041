package transport

import (
	"bufio"
	"context"
	"errors"
	"io"
	"math"
	"net/http"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/batcher"
	"github.com/rlstore/rlstore/internal/util/connerr"
	"github.com/rlstore/rlstore/internal/wire"
)

// streamState says what a stream does with calls.
//
//	state      new calls                  it ends when
//	open       are sent                   its link stops streaming, which it also does if the connection breaks
//	draining   get errTryAgain, unsent    no caller waits for an answer any more, so no outcome becomes unknown
//	closed     the same
type streamState uint8

const (
	open streamState = iota
	draining
	closed
)

// stream is a connection that carries any number of calls at once (see [wire.CallProtocol]). A caller who leaves closes
// nothing, because the id of a late answer shows that nobody waits for it.
type stream struct {
	link   *link
	writer chan io.Writer  // has the connection while nobody writes
	drains chan struct{}   // closed when the stream is no longer open
	ctx    context.Context // its end closes the connection, and its cause is the error of the unanswered calls
	close  context.CancelCauseFunc

	// link.mu guards these.
	state   streamState
	lastID  uint64
	waiting map[uint64]chan answer // by id; each has room for its answer
	spare   chan answer            // for the next call; nil or empty, and not in waiting
}

func newStream(l *link, conn io.Writer) *stream {
	s := &stream{link: l, writer: make(chan io.Writer, 1), drains: make(chan struct{})}
	s.waiting = map[uint64]chan answer{}
	s.ctx, s.close = context.WithCancelCause(l.ctx)
	s.writer <- conn
	return s
}

// serve reads answers until the connection ends.
func (s *stream) serve(conn io.ReadCloser) {
	context.AfterFunc(s.ctx, func() { conn.Close() })
	s.close(s.readAnswers(bufio.NewReader(heardReader{conn, &s.link.node.pulse})))
	s.retire()
}

// call sends a call, and waits for its answer. It gives up with errEnded when ended is closed, which may be nil.
func (s *stream) call(ctx context.Context, ended <-chan struct{}, c call) answer {
	if c.kind == callReady {
		c.kind = wire.CallPing
	}
	if c.isQuestion() {
		s.link.expectBytes()
	}
	id, answered := s.expect()
	defer s.forget(id)
	if err := s.send(ctx, ended, id, c); err != nil {
		return answer{err: err}
	}
	select {
	case a := <-answered:
		return a
	case <-ctx.Done():
		return answer{err: s.link.node.noAnswer(ctx)}
	case <-ended:
		return answer{err: errEnded}
	case <-s.ctx.Done():
		if len(answered) > 0 {
			return <-answered
		}
		return answer{err: connerr.Classify(s.link.node.base, context.Cause(s.ctx))}
	}
}

func (s *stream) expect() (id uint64, answered chan answer) {
	s.link.mu.Lock()
	defer s.link.mu.Unlock()
	s.lastID++
	answered = s.spare
	s.spare = nil
	if answered == nil {
		answered = make(chan answer, 1)
	}
	s.waiting[s.lastID] = answered
	return s.lastID, answered
}

// deliver passes an answer to its caller, unless that has left.
func (s *stream) deliver(id uint64, a answer) {
	s.link.mu.Lock()
	defer s.link.mu.Unlock()
	select {
	case s.waiting[id] <- a:
	default:
	}
}

func (s *stream) forget(id uint64) {
	s.link.mu.Lock()
	defer s.link.mu.Unlock()
	if len(s.waiting[id]) == 0 { // otherwise, the next call would get this one's late answer
		s.spare = s.waiting[id]
	}
	delete(s.waiting, id)
	s.closeIfDrained()
}

func (s *stream) isOpen() bool {
	s.link.mu.Lock()
	defer s.link.mu.Unlock()
	return s.state == open
}

// retire sends later calls another way.
func (s *stream) retire() {
	s.link.mu.Lock()
	defer s.link.mu.Unlock()
	if s.state == open {
		s.link.become(pooled)
	}
}

// drain ends the state open. Only [link.become] calls it.
func (s *stream) drain() {
	s.state = draining
	close(s.drains)
	s.closeIfDrained()
}

// closeIfDrained needs link.mu to be held.
func (s *stream) closeIfDrained() {
	if s.state == draining && len(s.waiting) == 0 {
		s.state = closed
		s.close(nil)
	}
}

// smallFrame is a size in bytes that a socket's buffer takes at once.
const smallFrame = 4 << 10

// send writes a call, or begins to. After an error, nothing was sent.
func (s *stream) send(ctx context.Context, ended <-chan struct{}, id uint64, c call) error {
	frame := c.encode(id)
	conn, err := s.awaitWriter(ctx, ended)
	switch {
	case err != nil:
		return err
	case !s.isOpen(): // select may have ignored that
		s.writer <- conn
		return errTryAgain
	case c.Begin != nil && !c.Begin():
		s.writer <- conn
		return batcher.ErrStopped
	case len(frame) <= smallFrame:
		s.write(conn, frame)
	default: // a frozen node would block the write, and the caller must be able to leave it
		s.link.node.transport.tasks.Go(func() { s.write(conn, frame) })
	}
	return nil
}

// awaitWriter returns the connection. The caller must put it back.
func (s *stream) awaitWriter(ctx context.Context, ended <-chan struct{}) (io.Writer, error) {
	select {
	case conn := <-s.writer: // the usual case, which locks only one channel
		return conn, nil
	default:
	}
	select {
	case conn := <-s.writer:
		return conn, nil
	case <-s.drains:
		return nil, errTryAgain
	case <-ctx.Done():
		return nil, s.link.node.noAnswer(ctx)
	case <-ended:
		return nil, errEnded
	}
}

func (s *stream) write(conn io.Writer, frame []byte) {
	if _, err := conn.Write(frame); err != nil {
		s.close(err)
		return
	}
	s.writer <- conn
}

func (c call) encode(id uint64) []byte {
	traces := strings.Join(c.Traces, ",")
	if len(traces) > math.MaxUint16 { // valid ones need a tenth of that
		traces = ""
	}
	header := wire.CallHeader{ID: id, Length: uint32(len(c.Body)), Kind: c.kind, TraceBytes: uint16(len(traces))}
	frame := header.Append(make([]byte, 0, wire.CallHeaderBytes+len(traces)+len(c.Body)))
	return append(append(frame, traces...), c.Body...)
}

var errBadFrame = errors.New("the node has sent a frame that can't be read")

// readAnswers runs until the connection ends. It also reads while no call waits, to notice that.
func (s *stream) readAnswers(in *bufio.Reader) error {
	for {
		header, err := wire.ReadAnswerHeader(in)
		if err != nil {
			return err
		}
		body, err := readFull(in, int(header.Length))
		if err != nil {
			return err
		}
		switch {
		case header.ID == wire.NoticeID:
			s.heed(header.Status)
		case header.Status == http.StatusOK:
			s.deliver(header.ID, answer{body: body})
		default:
			p := decodeProblem(body)
			if p == nil {
				return errBadFrame
			}
			p.RetryAfter = time.Duration(header.RetryAfter) * time.Second
			s.deliver(header.ID, answer{err: s.rejection(p)})
		}
	}
}

// readFull reads a body. It allocates a large one as it arrives, in case the length is nonsense.
func readFull(in io.Reader, length int) (body []byte, err error) {
	if length < 0 || length > maxResponse {
		return nil, errBadFrame
	}
	for len(body) < length && err == nil {
		read := len(body)
		body = append(body, make([]byte, min(length-read, api.MaxBody))...)
		_, err = io.ReadFull(in, body[read:])
	}
	return body, err
}

// rejection returns the error for a call that the node has answered with p.
func (s *stream) rejection(p *api.Problem) error {
	if p.Code != api.Unauthorized {
		return p
	}
	s.retire() // a stream keeps the token that it was opened with, but a request can use a newer one
	return errTryAgain
}

func (s *stream) heed(notice uint16) {
	switch n := s.link.node; {
	case notice == wire.NoticeClosing:
		s.retire()
	case notice == wire.NoticeCannotServe:
		n.unfitForReportsAt.setNow()
		if !n.IsMember.Load() {
			n.Reconnect()
		}
	}
}

// heardReader records that its node lives, even in the middle of a large answer.
type heardReader struct {
	io.Reader
	pulse *pulse
}

func (r heardReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if n > 0 {
		r.pulse.recordAnswer()
	}
	return n, err
}

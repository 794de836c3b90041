package client

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"mime"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
)

const (
	// streamIdleTimeout is how long a stream may be silent. Nodes send a comment every 15 s.
	streamIdleTimeout = 45 * time.Second
	// maxEventLine bounds a line of a stream. Events are much shorter.
	maxEventLine = 64 << 10
)

// EventsOption configures [Client.Events].
type EventsOption func(*eventStream)

// Past starts with the events that a node remembers (the last 1024).
func Past() EventsOption { return func(s *eventStream) { s.past = true } }

// OnStream calls f with the base URL of a node whenever a stream from it starts.
func OnStream(f func(endpoint string)) EventsOption { return func(s *eventStream) { s.opened = f } }

// Events returns the events of the cluster as they happen: elections, policy edits, drains, and
// changes of members. It ends with ctx or with the client; the client's timeout does not apply.
// If the loop falls behind by more events than a node remembers, it gets an [api.EventSlow], and
// misses some.
//
// If a stream breaks, the client opens it again and continues after the last event. If it has to
// use another node, an [api.EventGap] says that events may be missing or repeated.
//
// An error comes with an empty event. [ErrUnavailable] means that no node has responded for the
// client's timeout; the client keeps trying if the loop continues. Any other error is the last
// element.
func (c *Client) Events(ctx context.Context, opts ...EventsOption) iter.Seq2[api.Event, error] {
	return func(yield func(api.Event, error) bool) {
		if c.closed.Load() {
			yield(api.Event{}, errClientClosed)
			return
		}
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(c.ctx, cancel)()
		s := &eventStream{c: c, yield: yield}
		for _, o := range opts {
			o(s)
		}
		s.run(ctx)
	}
}

// eventStream is one call of Events. Only one goroutine uses it.
type eventStream struct {
	c      *Client
	yield  func(api.Event, error) bool
	past   bool
	opened func(endpoint string)

	wait backoff   // before the next stream
	at   *endpoint // the node of the last stream; nil before the first
	last string    // id of the last event from that node; "" if there was none
	over bool      // the caller has left the loop
}

// run opens streams, one after the other, and yields their events.
func (s *eventStream) run(ctx context.Context) {
	lost := time.Now() // since when there is no stream
	for ctx.Err() == nil {
		foreign := true // no answer came from a node of rlstore
		var err error
		for _, e := range s.nodes() {
			var lasted bool
			lasted, err = s.follow(ctx, e)
			if s.over || ctx.Err() != nil {
				return
			}
			if lasted {
				lost, foreign = time.Now(), false
				break
			}
			if errors.Is(err, ErrUnauthorized) {
				s.yield(api.Event{}, err)
				return
			}
			s.c.logger.Debug("rlstore: no stream of events", "node", e.String(), "error", err)
			foreign = foreign && isPermanent(err) && !errors.Is(err, ErrUnavailable)
		}
		switch {
		case foreign:
			s.yield(api.Event{}, err)
			return
		case time.Since(lost) >= s.c.timeout:
			lost = time.Now()
			if !s.yield(api.Event{}, newError(ErrUnavailable, withoutKind(err), nil)) {
				return
			}
		}
		if sleep(ctx, s.wait.next(0)) != nil {
			return
		}
	}
}

// nodes returns the nodes to try, that of the last stream first.
func (s *eventStream) nodes() []*endpoint {
	all := s.c.dir.all()
	if s.at == nil {
		return all
	}
	return append([]*endpoint{s.at}, slices.DeleteFunc(all, func(e *endpoint) bool { return e == s.at })...)
}

// follow yields the events of one node until its stream breaks. If the node gave no stream,
// lasted is false, and err says why.
func (s *eventStream) follow(ctx context.Context, e *endpoint) (lasted bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watchdog := time.AfterFunc(attemptTimeout, cancel)
	defer watchdog.Stop()
	resp, err := s.open(ctx, e)
	if err != nil {
		s.c.dir.markUnhealthy(e, err)
		return false, newError(ErrUnavailable, err, nil)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return false, errorOf(resp)
	}
	if media, _, _ := mime.ParseMediaType(resp.Header.Get("Content-Type")); media != api.MediaEvents {
		return false, newError(ErrInvalidRequest, &notANodeError{e.String(), fmt.Errorf("it sent %.40q instead of events", media)}, nil)
	}
	watchdog.Reset(streamIdleTimeout)
	if s.c.dir.routes.Load() == nil {
		s.c.dir.startRefresh() // to learn about the other nodes
	}
	if s.opened != nil {
		s.opened(e.String())
	}
	moved := s.at != nil && s.at != e
	s.at = e
	if moved {
		s.last = ""
		if !s.give(api.Event{Type: api.EventGap}) {
			return true, nil
		}
	}
	alive := func() {
		s.wait = backoff{} // not earlier: a proxy may end each stream at once
		watchdog.Reset(streamIdleTimeout)
	}
	err = readEvents(resp.Body, alive, func(id string, ev api.Event) bool {
		s.last = cmp.Or(id, s.last)
		watchdog.Stop() // the loop's body may take its time
		defer watchdog.Reset(streamIdleTimeout)
		return s.give(ev)
	})
	s.c.logger.Debug("rlstore: a stream of events has ended", "node", e.String(), "error", err)
	return true, nil
}

// give yields an event, and reports whether the loop continues.
func (s *eventStream) give(e api.Event) bool {
	s.over = !s.yield(e, nil)
	return !s.over
}

func (s *eventStream) open(ctx context.Context, e *endpoint) (*http.Response, error) {
	at := e.base.JoinPath("/v1/events")
	if s.past && s.at == nil {
		at.RawQuery = "past=true"
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, at.String(), nil)
	if err != nil {
		return nil, newError(ErrInvalidRequest, err, nil)
	}
	req.Header.Set("Accept", api.MediaEvents)
	if s.at == e && s.last != "" {
		req.Header.Set("Last-Event-ID", s.last)
	}
	return s.c.roundTrip(req)
}

// readEvents reads server-sent events until the stream ends or yield returns false. It calls
// alive for each line.
func readEvents(r io.Reader, alive func(), yield func(id string, e api.Event) bool) error {
	in := bufio.NewScanner(r)
	in.Buffer(nil, maxEventLine)
	var id, data string
	for in.Scan() {
		alive()
		switch name, value, _ := strings.Cut(in.Text(), ":"); {
		case in.Text() == "":
			var e api.Event
			if data != "" {
				if err := json.Unmarshal([]byte(data), &e); err != nil {
					return err
				}
				if !yield(id, e) {
					return nil
				}
			}
			id, data = "", ""
		case name == "id":
			id = strings.TrimPrefix(value, " ")
		case name == "data":
			data += strings.TrimPrefix(value, " ")
		}
	}
	return errors.Join(in.Err(), io.EOF)
}

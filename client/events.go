package client

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"iter"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client/internal/transport"
	"github.com/rlstore/rlstore/internal/util/backoff"
)

const (
	// eventIdleTimeout is how long an event stream may be idle. Nodes send a comment every 15 s.
	eventIdleTimeout = 45 * time.Second
	// maxEventLine bounds a line of a stream. Events are much shorter.
	maxEventLine = 64 << 10
)

// EventsOption configures [Client.Events].
type EventsOption func(*eventStream)

// Past makes [Client.Events] start with the node's recent history, which holds the last 1024 events.
func Past() EventsOption { return func(s *eventStream) { s.past = true } }

// OnStream calls f with the base URL of a node whenever a stream from it starts.
func OnStream(f func(endpoint string)) EventsOption { return func(s *eventStream) { s.onStream = f } }

// Events returns the events of the cluster as they happen: elections, policy edits, drains, membership
// changes and usage warnings. It stops when ctx ends or the client is closed; the client's timeout does not
// apply. If your loop falls behind by more events than a node retains, it receives an [api.EventSlow] and misses some
// events.
//
// If a stream breaks, the client opens it again and continues after the last event. If it has to
// use another node, an [api.EventGap] says that events may be missing or repeated.
//
// An error comes with an empty event. [ErrUnavailable] means that no node has responded within the client's
// timeout; the client keeps trying if the loop continues. Any other error ends the sequence.
func (c *Client) Events(ctx context.Context, opts ...EventsOption) iter.Seq2[api.Event, error] {
	return func(yield func(api.Event, error) bool) {
		if c.closed.Load() {
			yield(api.Event{}, errClientClosed)
			return
		}
		ctx, cancel := c.untilClosed(context.WithCancel(ctx))
		defer cancel()
		s := &eventStream{c: c, yield: yield}
		for _, o := range opts {
			o(s)
		}
		s.run(ctx)
	}
}

// eventStream is one call of Events. Only one goroutine uses it.
type eventStream struct {
	c        *Client
	yield    func(api.Event, error) bool
	past     bool
	onStream func(endpoint string)

	wait    backoff.Backoff // before the next stream
	node    *transport.Node // the node of the last stream; nil before the first
	lastID  string          // the last id from that node; "" if there was none
	stopped bool            // the caller has left the loop
}

// run opens streams, one after the other, and yields their events.
func (s *eventStream) run(ctx context.Context) {
	downSince := time.Now() // when the last stream ended, or the last error was reported
	for ctx.Err() == nil {
		allPermanent := true // every node failed in a way that a retry won't fix
		var err error
		for _, node := range s.nodes() {
			var opened bool
			opened, err = s.follow(ctx, node)
			if s.stopped || ctx.Err() != nil {
				return
			}
			if opened {
				downSince, allPermanent = time.Now(), false
				break
			}
			if errors.Is(err, ErrUnauthorized) {
				s.yield(api.Event{}, err)
				return
			}
			s.c.logger.Debug("rlstore: no event stream", "node", node.String(), "error", err)
			allPermanent = allPermanent && transport.IsPermanentAtNode(err) && !errors.Is(err, ErrUnavailable)
		}
		switch {
		case allPermanent:
			s.yield(api.Event{}, err)
			return
		case time.Since(downSince) >= s.c.timeout:
			downSince = time.Now()
			if !s.yield(api.Event{}, withKind(ErrUnavailable, err)) {
				return
			}
		}
		if backoff.Sleep(ctx, s.wait.Next(0)) != nil {
			return
		}
	}
}

// nodes returns the nodes to try, starting with the one that served the last stream.
func (s *eventStream) nodes() []*transport.Node {
	all := s.c.dir.Nodes()
	if s.node == nil {
		return all
	}
	others := slices.DeleteFunc(all, func(node *transport.Node) bool { return node == s.node })
	return slices.Insert(others, 0, s.node)
}

// follow yields the events of one node until its stream breaks. If no stream could be opened, opened is
// false, and err says why.
func (s *eventStream) follow(ctx context.Context, node *transport.Node) (opened bool, err error) {
	body, err := s.open(ctx, node)
	if err != nil {
		if _, responded := errors.AsType[*api.Problem](err); !responded && ctx.Err() == nil {
			node.MarkUnhealthy(err)
		}
		return false, toClientError(err)
	}
	defer body.Close()
	if !s.c.dir.Connected() {
		s.c.dir.RefreshSoon() // to learn about the other nodes
	}
	if s.onStream != nil {
		s.onStream(node.String())
	}
	moved := s.node != nil && s.node != node
	s.node = node
	if moved {
		s.lastID = ""
		if !s.emit(api.Event{Type: api.EventGap}) {
			return true, nil
		}
	}
	err = s.read(body)
	s.c.logger.Debug("rlstore: an event stream has ended", "node", node.String(), "error", err)
	return true, nil
}

// emit yields an event, and reports whether the loop continues.
func (s *eventStream) emit(e api.Event) bool {
	s.stopped = !s.yield(e, nil)
	return !s.stopped
}

func (s *eventStream) open(ctx context.Context, node *transport.Node) (*transport.Download, error) {
	req := newJSONRequest(http.MethodGet, "/v1/events")
	if s.past && s.node == nil {
		req.Query.Set("past", "true")
	}
	if s.node == node && s.lastID != "" {
		req.Header.Set("Last-Event-ID", s.lastID)
	}
	return node.Download(ctx, &req.Request, api.MediaEvents, transport.AttemptTimeout, eventIdleTimeout)
}

// read yields server-sent events until the stream ends or the caller leaves the loop.
func (s *eventStream) read(r io.Reader) error {
	in := bufio.NewScanner(r)
	in.Buffer(nil, maxEventLine)
	var id, data string
	for in.Scan() {
		// Reset the backoff only when data arrives, because a proxy may close each stream immediately.
		s.wait = backoff.Backoff{}
		switch name, value, _ := strings.Cut(in.Text(), ":"); {
		case in.Text() == "":
			var e api.Event
			if data != "" {
				if err := json.Unmarshal([]byte(data), &e); err != nil {
					return err
				}
				if !s.emit(e) {
					return nil
				}
			}
			s.lastID = cmp.Or(id, s.lastID) // a stream starts with an id but no data
			id, data = "", ""
		case name == "id":
			id = strings.TrimPrefix(value, " ")
		case name == "data":
			data += strings.TrimPrefix(value, " ")
		}
	}
	return errors.Join(in.Err(), io.EOF)
}

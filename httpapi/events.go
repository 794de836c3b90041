package httpapi

import (
	"fmt"
	"net/http"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/limiter/fairshare"
	"github.com/rlstore/rlstore/observe/events"
)

const (
	heartbeat    = 15 * time.Second // proxies close connections that look idle
	eventTimeout = 10 * time.Second // for each write to a stream
)

// streamEvents streams server-sent events until the caller disconnects or is too slow, or the node stops.
func (h *Handler) streamEvents(w http.ResponseWriter, r *request) error {
	q := &r.query
	follow := q.flag("follow", true)
	past := q.flag("past", !follow)
	if q.err != nil {
		return q.err
	}
	if err := r.reserve(fairshare.RequestBytes); err != nil {
		return err
	}
	defer r.release()
	h.httpMetrics.eventStreams.Inc()
	defer h.httpMetrics.eventStreams.Dec()
	feed := h.Events.For(r.Namespaces())
	from, hello := feed.Next(), []byte(": events of this node\n\n")
	if lastID := r.Header.Get("Last-Event-ID"); lastID != "" {
		var gap bool
		from, gap = feed.After(lastID)
		if gap {
			hello = controlEvent(api.EventGap)
		}
	} else if past {
		from = feed.Oldest()
	}
	// An id without an event lets the caller resume even if the stream breaks before the first event.
	hello = fmt.Appendf(hello, "id: %s\n\n", feed.ID(from-1))
	rc := http.NewResponseController(w)
	rc.SetReadDeadline(time.Time{}) // the server's deadline would end the stream
	setMedia(w, api.MediaEvents)
	w.WriteHeader(http.StatusOK)
	send := func(text []byte) bool {
		rc.SetWriteDeadline(time.Now().Add(eventTimeout))
		_, err := w.Write(text)
		return err == nil && rc.Flush() == nil
	}
	if r.Method != http.MethodHead && send(hello) {
		h.sendEvents(r, feed, from, follow, send)
	}
	return nil
}

// sendEvents sends events, starting at event number from. If follow is set, it keeps waiting for new ones.
func (h *Handler) sendEvents(r *request, feed *events.Feed, from uint64, follow bool, send func([]byte) bool) {
	beat := time.Tick(heartbeat)
	for {
		identity, err := h.Guard.Check(r.Request, r.route.Role, r.route.Scope)
		if err != nil {
			return // the access token has expired or was revoked, or auth was enabled
		}
		backlog := feed.Read(from)
		if backlog.Missed {
			h.httpMetrics.droppedEvents.Add(float64(backlog.Next - from))
			send(controlEvent(api.EventSlow))
			return
		}
		var text []byte
		for _, e := range backlog.Entries {
			if identity.Sees(e.Event.Policy) {
				text = fmt.Appendf(text, "id: %s\nevent: %s\ndata: %s\n", e.ID, e.Event.Type, encode(e.Event))
			}
		}
		if len(text) > 0 && !send(text) {
			h.httpMetrics.droppedEvents.Add(float64(backlog.Next - from))
			return
		}
		if backlog.Closed || !follow {
			return
		}
		from = backlog.Next
		select {
		case <-backlog.More:
		case <-r.Context().Done():
			return
		case <-beat:
			if !send([]byte(":\n\n")) {
				return
			}
		}
	}
}

// controlEvent returns an event about the stream itself. It has no id.
func controlEvent(kind string) []byte {
	return fmt.Appendf(nil, "event: %s\ndata: %s\n", kind, encode(api.Event{Type: kind}))
}

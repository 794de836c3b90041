package proxy

import (
	"context"
	"net/http"
	"time"
)

// abandonedWorkTime bounds how long a request keeps its permit after a hang-up.
const abandonedWorkTime = time.Minute

// sendDespiteHangUp returns only once the application has responded. Many applications keep working after a hang-up,
// so a visitor could otherwise exceed a concurrency limit by reloading the page. Half closing the connection won't do
// either, because uvicorn and Node.js then close it without stopping their handlers.
func (t *transport) sendDespiteHangUp(r *http.Request) (*http.Response, error) {
	visit := r.Context()
	work, cancel := context.WithCancel(context.WithoutCancel(visit))
	stopWatching := context.AfterFunc(visit, func() { time.AfterFunc(abandonedWorkTime, cancel) })
	defer context.AfterFunc(t.requests, cancel)()
	res, err := t.send(r.WithContext(work))
	stopWatching()
	context.AfterFunc(visit, cancel)
	if err == nil && visit.Err() != nil { // a hang-up earns no refund, whatever the status
		res.Body.Close()
		return nil, visit.Err()
	}
	return res, err
}

package proxy

import (
	"context"
	"net/http"
	"net/http/httptrace"
	"sync/atomic"
	"time"
)

// abandonedWorkTime bounds how long a request keeps its permit after a hang-up.
const abandonedWorkTime = time.Minute

// sendDespiteHangUp returns only once the application has responded or closed the connection. Many applications keep
// working after a hang-up, so a visitor could otherwise exceed a concurrency limit by reloading the page. Those that
// watch for a hang-up still see one, because the connection is half closed. via must not reuse connections.
func sendDespiteHangUp(via *http.Transport, r *http.Request) (*http.Response, error) {
	visit := r.Context()
	work, cancel := context.WithCancel(context.WithoutCancel(visit))
	var conn atomic.Pointer[appConn]
	trace := &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) { conn.Store(info.Conn.(*appConn)) }}
	stopWatching := context.AfterFunc(visit, func() {
		if c := conn.Load(); c != nil && c.CloseWrite() == nil {
			time.AfterFunc(abandonedWorkTime, cancel)
		} else {
			cancel()
		}
	})
	res, err := via.RoundTrip(r.WithContext(httptrace.WithClientTrace(work, trace)))
	stopWatching()
	context.AfterFunc(visit, cancel)
	if err == nil && visit.Err() != nil { // the hang-up may have caused the status, which must not earn a refund
		res.Body.Close()
		return nil, visit.Err()
	}
	return res, err
}

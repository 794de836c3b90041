// Package proxy is the edge's reverse proxy. It checks each request as /v1/check would, and forwards the allowed ones
// to one application. Adding it to a site should change nothing except the limit. See docs/edge-proxy.md.
package proxy

import (
	"context"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httputil"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/httpapi"
)

const (
	// refusalTimeout bounds the wait for a visitor who doesn't read a response of our own.
	refusalTimeout = 10 * time.Second
	// discardTime is how long a visitor may keep uploading after its response. Closing the connection immediately
	// would reset it, which can destroy the response.
	discardTime = time.Second
	// logEvery limits the messages about each kind of fault, since it may affect every request.
	logEvery = 10 * time.Second
)

// DecideFunc is [httpapi.Handler.Decide].
type DecideFunc func(httpapi.Check) httpapi.Verdict

type proxy struct {
	settings
	decide    DecideFunc
	forwarder *httputil.ReverseProxy
	stopping  context.Context // ends when the edge begins to stop
	log       *slog.Logger

	addressLog, checkLog, applicationLog rate.Sometimes
}

// An exchange is one request and its response.
type exchange struct {
	*proxy
	w http.ResponseWriter
	r *http.Request

	upload  *upload // nil without a body
	visitor visitor
	verdict httpapi.Verdict
	limits  http.Header // from the check
	wasSent bool        // whether the transport has tried to deliver the request
}

func (p *proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.ProtoMajor != 1 || r.Method == http.MethodConnect || r.URL.Opaque != "" {
		refuseProtocol(w, r)
		return
	}
	x := &exchange{proxy: p, w: w, r: r, limits: http.Header{}}
	if r.ContentLength != 0 {
		x.upload = &upload{ReadCloser: r.Body}
		_ = http.NewResponseController(w).EnableFullDuplex() // the response may begin before the upload ends
	}
	if x.check() {
		x.forward()
	}
	x.discardUpload()
}

// check reports whether the request may pass, and otherwise responds to it.
func (x *exchange) check() bool {
	var err error
	if x.visitor, err = x.trust.visitorOf(x.r); err != nil {
		x.addressLog.Do(func() { x.log.Error("cannot identify a visitor", "peer", x.r.RemoteAddr, "error", err) })
		x.refuse(http.StatusInternalServerError, "The visitor's address is unknown: "+err.Error())
		return false
	}
	cleanHeaders(x.r, x.visitor)
	x.verdict = x.decide(httpapi.Check{
		Request: x.r, Policies: x.routes.policiesFor(x.r.URL.Path), Header: x.limits, Prepare: x.prepare,
	})
	status := x.verdict.Status
	if status == http.StatusOK {
		return true
	}
	if problem := x.verdict.Problem; problem != nil {
		x.checkLog.Do(func() { x.log.Error("cannot check a request", "error", problem) })
		if status < http.StatusInternalServerError { // a 401 or 404 is about our token or policy, not the page
			status = http.StatusServiceUnavailable
		}
	}
	maps.Copy(x.w.Header(), x.limits)
	x.refuse(status, x.verdict.Line)
	return false
}

// prepare implements [httpapi.Check.Prepare].
func (x *exchange) prepare(rule api.Check) api.Check {
	for _, source := range rule.Key {
		if _, name, isHeader := strings.Cut(source, ":"); isHeader {
			dropAliases(x.r.Header, name)
		}
	}
	rule.Proxies = 1 // X-Forwarded-For has only the visitor's address by now
	// Browsers send no key with a preflight. It can't be free, because many applications ignore the method.
	if isPreflight(x.r) {
		rule.Key = append(slices.Clip(rule.Key), api.KeyAddress)
	}
	return rule
}

// refuse responds in place of the application.
func (x *exchange) refuse(status int, line string) {
	_ = http.NewResponseController(x.w).SetWriteDeadline(time.Now().Add(refusalTimeout))
	x.closeIfNeeded()
	x.origin.expose(x.w.Header())
	if status == http.StatusTooManyRequests && x.origin.approvePreflight(x.w.Header(), x.r) {
		x.w.WriteHeader(http.StatusNoContent)
		return
	}
	httpapi.Verdict{Status: status, Line: line}.Respond(x.w)
}

func refuseProtocol(w http.ResponseWriter, r *http.Request) {
	const line = "rlstore forwards only HTTP/1 requests for a path, not HTTP/2, gRPC or CONNECT. " +
		"Use HTTP/1.1, or limit gRPC with rlstore's interceptors or Envoy."
	if strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc") { // its clients show only these headers
		w.Header().Set("Content-Type", "application/grpc")
		w.Header().Set("Grpc-Status", "12") // UNIMPLEMENTED
		w.Header().Set("Grpc-Message", line)
		return
	}
	w.Header().Set("Connection", "close")
	httpapi.Verdict{Status: http.StatusNotImplemented, Line: line}.Respond(w)
}

// closeIfNeeded makes the response the last one on its connection if the edge is stopping, or if the rest of the upload
// could be mistaken for the next request.
func (x *exchange) closeIfNeeded() {
	if x.upload.isUnfinished() || x.stopping.Err() != nil {
		x.w.Header().Set("Connection", "close")
	}
}

func (x *exchange) discardUpload() {
	if x.upload.isUnfinished() {
		rc := http.NewResponseController(x.w)
		_ = rc.Flush()
		_ = rc.SetReadDeadline(time.Now().Add(discardTime))
		_, _ = io.Copy(io.Discard, x.upload)
	}
}

// upload is a request body that remembers whether it was read to its end.
type upload struct {
	io.ReadCloser
	isDone atomic.Bool
}

func (u *upload) Read(b []byte) (int, error) {
	n, err := u.ReadCloser.Read(b)
	if err == io.EOF {
		u.isDone.Store(true)
	}
	return n, err
}

func (u *upload) isUnfinished() bool { return u != nil && !u.isDone.Load() }

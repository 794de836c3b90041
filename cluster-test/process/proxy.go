package process

import (
	"bytes"
	"context"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"sync/atomic"

	"github.com/rlstore/rlstore/api"
)

// Loss says what a [LossyProxy] loses.
type Loss string

// The values of [Loss].
const (
	LoseRequest Loss = "request"
	LoseReply   Loss = "reply"
)

// LossyProxy is a forward proxy that loses every batch, or its reply, until [LossyProxy.Heal]. The caller waits
// until then, and sees a broken connection. Other requests pass.
type LossyProxy struct {
	*httptest.Server
	Heal func()

	resend atomic.Pointer[func() int]
}

// StartLossyProxy starts a proxy. Heal it before you close it.
func StartLossyProxy(loss Loss) *LossyProxy {
	broken, heal := context.WithCancel(context.Background())
	p := &LossyProxy{Heal: heal}
	forward := &httputil.ReverseProxy{
		Rewrite: func(*httputil.ProxyRequest) {}, Transport: &http.Transport{DisableKeepAlives: true},
	}
	p.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			panic(http.ErrAbortHandler)
		}
		send := func() *httptest.ResponseRecorder {
			request, reply := r.Clone(context.Background()), httptest.NewRecorder()
			request.Body = io.NopCloser(bytes.NewReader(body))
			forward.ServeHTTP(reply, request)
			return reply
		}
		lose := r.URL.Path == "/v1/take/batch" && broken.Err() == nil
		if !lose || loss == LoseReply {
			// A rejection passes, so that the caller finds the leader.
			if reply := send(); !lose || reply.Code != http.StatusOK {
				maps.Copy(w.Header(), reply.Header())
				w.WriteHeader(reply.Code)
				_, _ = reply.Body.WriteTo(w)
				return
			}
		}
		p.resend.CompareAndSwap(nil, new(func() int {
			r.Header.Del(api.HeaderForward) // the leader may have changed
			return send().Code
		}))
		<-broken.Done()
		panic(http.ErrAbortHandler)
	}))
	return p
}

// HasLost reports whether a batch or its reply has been lost.
func (p *LossyProxy) HasLost() bool { return p.resend.Load() != nil }

// Resend delivers the first such batch late, and returns the status of the reply.
func (p *LossyProxy) Resend() int { return (*p.resend.Load())() }

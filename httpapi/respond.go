package httpapi

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/multibudget"
	"github.com/rlstore/rlstore/internal/wire"
)

// respondError answers with err as a problem document.
func (h *Handler) respondError(w *statusRecorder, r *request, err error) {
	if w.status != 0 {
		// The response has begun, so closing the connection is the only way to report the error.
		panic(http.ErrAbortHandler)
	}
	p := h.problemFor(r, err)
	setProblemRetryAfter(w.Header(), p)
	if r.route.forProxies() {
		h.checkFailed(p).Respond(w)
		return
	}
	if p.Code == api.Unauthorized {
		w.Header().Set("WWW-Authenticate", "Bearer")
	}
	discardBody(r)
	respond(w, p.Status, api.MediaProblem, p)
}

// problemFor returns the problem document for a request that has failed with err. It also counts and logs the failure.
func (h *Handler) problemFor(r *request, err error) *api.Problem {
	p := *multibudget.WithAdvice(api.AsProblem(err))
	if p.Code == api.TooManyRequests {
		h.httpMetrics.rejected.Inc()
	}
	if p.Code == api.Internal {
		r.logger().Error("request failed", "path", r.URL.Path, "error", err)
	}
	if p.Code == api.NoLeader {
		p.Detail = cmp.Or(h.host.ExplainNoLeader(), p.Detail)
	}
	r.addIDs(&p)
	if (p.Status == http.StatusServiceUnavailable || p.Code == api.TooManyRequests) && p.RetryAfter == 0 {
		p.RetryAfter = time.Second
	}
	return &p
}

func setProblemRetryAfter(header http.Header, p *api.Problem) {
	if p.RetryAfter > 0 {
		header.Set("Retry-After", decimal(retryAfterSeconds(p)))
	}
}

func retryAfterSeconds(p *api.Problem) int64 {
	return wire.CeilDiv(uint64(p.RetryAfter), uint64(time.Second))
}

// respondOK writes v as JSON with status 200. It returns nil, so that handlers can end with it.
func respondOK(w http.ResponseWriter, v any) error {
	respond(w, http.StatusOK, api.MediaJSON, v)
	return nil
}

// RespondOK is respondOK for a [Host].
func RespondOK(w http.ResponseWriter, v any) error { return respondOK(w, v) }

// respond writes v as JSON.
func respond(w http.ResponseWriter, status int, media string, v any) {
	b := buffers.Get().(*bytes.Buffer)
	b.Reset()
	encodeTo(b, v)
	respondBytes(w, status, media, b.Bytes())
	if b.Cap() <= 4<<10 { // don't keep the memory of a rare, large response
		buffers.Put(b)
	}
}

var buffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

// encode returns v as JSON with a newline. It panics if v can't be encoded.
func encode(v any) []byte {
	var b bytes.Buffer
	encodeTo(&b, v)
	return b.Bytes()
}

func encodeTo(b *bytes.Buffer, v any) {
	enc := json.NewEncoder(b)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(v); err != nil {
		panic(fmt.Sprintf("encoding %T: %v", v, err))
	}
}

// respondBytes sends a whole response. It must call Write exactly once, because [frameWriter] makes each a frame.
func respondBytes(w http.ResponseWriter, status int, media string, body []byte) {
	setMedia(w, media)
	w.Header()["Content-Length"] = []string{strconv.Itoa(len(body))}
	w.WriteHeader(status)
	w.Write(body) // an error means that the caller disconnected
}

// setMedia sets the content type of a response, and forbids caching it.
func setMedia(w http.ResponseWriter, media string) {
	header, values := w.Header(), []string{media, "no-store"} // one allocation for both
	header["Content-Type"], header["Cache-Control"] = values[:1:1], values[1:]
}

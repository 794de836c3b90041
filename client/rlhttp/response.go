package rlhttp

import (
	"encoding/json"
	"net/http"
	"strconv"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/internal/middleware"
	"github.com/rlstore/rlstore/internal/util/limitheader"
)

// problem is a problem document (RFC 9457).
type problem struct {
	Type     string   `json:"type,omitempty"`
	Title    string   `json:"title"`
	Status   int      `json:"status"`
	Instance string   `json:"instance"`
	Violated []string `json:"violated-policies,omitempty"` // names of limits
}

func respondProblem(w http.ResponseWriter, r *http.Request, status int, kind, title string, violated []string) {
	p := problem{Type: kind, Title: title, Status: status, Instance: r.URL.EscapedPath(), Violated: violated}
	body, err := json.Marshal(p)
	if err != nil { // strings and numbers can always be encoded
		panic(err)
	}
	h := w.Header()
	h.Set("Content-Type", "application/problem+json")
	h.Set("Content-Length", strconv.Itoa(len(body)))
	h.Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	w.Write(body) // fails only if the caller has gone
}

func respondDenied(w http.ResponseWriter, r *http.Request, d client.Decision) {
	violated := middleware.HeaderLimits(&d).Violated()
	respondProblem(w, r, http.StatusTooManyRequests, limitheader.QuotaExceeded, "Quota exceeded", violated)
}

// allowAfterError reports whether a request may pass although its take failed. If not, it has
// answered the request.
func (c *config) allowAfterError(w http.ResponseWriter, r *http.Request, err error) bool {
	switch {
	case c.failOpen && middleware.MayFailOpen(err):
		return true
	case middleware.IsUnanswered(err), err == middleware.ErrRequestEnded:
		respondUnavailable(w, r)
	case middleware.IsSendersFault(err):
		respondProblem(w, r, http.StatusBadRequest, "", "The request has an invalid rate limit key or cost", nil)
	default:
		respondProblem(w, r, http.StatusInternalServerError, "", "Rate limiting is misconfigured", nil)
	}
	return false
}

func respondUnavailable(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Retry-After", "1")
	respondProblem(w, r, http.StatusServiceUnavailable, "", "Rate limiting is unavailable; retry later", nil)
}

// setHeaders sets the same rate-limit headers as a node.
func setHeaders(h http.Header, d *client.Decision, xRateLimit bool) {
	limits := middleware.HeaderLimits(d)
	limits.AddTo(h)
	if xRateLimit {
		limits.SetXRateLimit(h)
	}
}

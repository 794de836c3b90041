package rlhttp

import (
	"context"
	"encoding/json"
	"net/http"
	"strconv"

	"github.com/rlstore/rlstore/internal/middleware"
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

func respondDenied(w http.ResponseWriter, r *http.Request, violated []string) {
	respondProblem(w, r, http.StatusTooManyRequests, limitheader.QuotaExceeded, "Quota exceeded", violated)
}

// respondFailed answers a request that could not be charged.
func respondFailed(w http.ResponseWriter, r *http.Request, take *middleware.Request, err error) {
	switch {
	case err == errNoKey:
		respondProblem(w, r, http.StatusBadRequest, "", "The request does not identify its sender", nil)
	case err == middleware.ErrRequestEnded && context.Cause(r.Context()) == context.Canceled: // a signal has a cause
		w.Header().Set("Retry-After", "1")
		respondProblem(w, r, limitheader.StatusCallerLeft, "", "The request was canceled", nil)
	case err == middleware.ErrRequestEnded, middleware.IsUnanswered(err):
		w.Header().Set("Retry-After", "1")
		respondProblem(w, r, http.StatusServiceUnavailable, "", "Rate limiting is unavailable; retry later", nil)
	case take.IsSendersFault(err):
		respondProblem(w, r, http.StatusBadRequest, "", "The request has an invalid rate limit key or cost", nil)
	default:
		respondProblem(w, r, http.StatusInternalServerError, "", "Rate limiting is misconfigured", nil)
	}
}

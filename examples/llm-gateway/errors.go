package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net/http"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rlcost"
)

// writeError responds in the provider's error format, so that its client libraries handle the error correctly.
func writeError(w http.ResponseWriter, r *http.Request, err error) {
	status, kind := http.StatusBadRequest, "invalid_request_error"
	message := err.Error()
	var code any
	switch d, isDenied := errors.AsType[*rlcost.Denied](err); {
	case isDenied:
		status, kind, code = http.StatusTooManyRequests, d.Name, "rate_limit_exceeded"
		if isAnthropic(r) {
			kind = "rate_limit_error"
		} else if d.Name == "dollars" {
			kind, code = "insufficient_quota", "insufficient_quota"
		}
		setLimitHeaders(w.Header(), d, isAnthropic(r))
	case errors.Is(err, errAPIKey):
		status, kind, code = http.StatusUnauthorized, "authentication_error", "invalid_api_key"
	case errors.Is(err, client.ErrCostExceedsBurst):
		message = "the request is too large for your plan; shorten the prompt or lower max_tokens"
	case errors.Is(err, client.ErrUnknownPolicy), errors.Is(err, client.ErrInvalidRequest),
		errors.Is(err, client.ErrUnauthorized):
		log.Print(err)
		w.Header().Set("x-should-retry", "false")
		status, kind = http.StatusInternalServerError, "api_error"
		message = "your plan is not set up correctly; contact support"
	case r.Context().Err() != nil:
		return
	case errors.Is(err, client.ErrUnavailable), errors.Is(err, client.ErrOutcomeUnknown):
		log.Print(err)
		status, kind = http.StatusServiceUnavailable, "api_error"
		message = "the gateway can't check your budget right now; try again"
	case !errors.Is(err, errRequest):
		log.Print(err)
		status, kind = http.StatusBadGateway, "api_error"
		message = "the gateway could not get a response from the provider; try again"
	}
	writeJSONError(w, isAnthropic(r), status, kind, code, message)
}

// writeNotFound answers all other routes. Both providers have some of them, such as /v1/models, but only
// Anthropic's clients send a version.
func writeNotFound(w http.ResponseWriter, r *http.Request) {
	anthropic := r.Header.Get("Anthropic-Version") != "" || strings.HasPrefix(r.URL.Path, anthropicPath)
	kind := "invalid_request_error"
	if anthropic {
		kind = "not_found_error"
	}
	writeJSONError(w, anthropic, http.StatusNotFound, kind, "unknown_url",
		fmt.Sprintf("this gateway doesn't offer %s %s; it offers POST %s, %s and %s",
			r.Method, r.URL.EscapedPath(), openAIPath, responsesPath, anthropicPath))
}

func writeJSONError(w http.ResponseWriter, anthropic bool, status int, kind string, code any, message string) {
	body := map[string]any{"error": map[string]any{"type": kind, "message": message, "code": code, "param": nil}}
	if anthropic {
		body = map[string]any{"type": "error", "error": map[string]any{"type": kind, "message": message}}
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	json.NewEncoder(w).Encode(body)
}

// setLimitHeaders describes a denial in the rate-limit headers of the provider.
func setLimitHeaders(h http.Header, d *rlcost.Denied, anthropic bool) {
	set := func(name string, value any) { h.Set(name, fmt.Sprint(value)) }
	ms := api.Millis(d.RetryAfter)
	set("retry-after-ms", ms)
	set("retry-after", (ms+999)/1000)
	set("x-should-retry", d.RetryAfter <= time.Minute) // the libraries ignore longer waits, and would retry too soon
	for _, l := range d.Limits {
		switch {
		case l.Name != "requests" && l.Name != "tokens":
		case anthropic:
			set("anthropic-ratelimit-"+l.Name+"-limit", l.Limit)
			set("anthropic-ratelimit-"+l.Name+"-remaining", l.Remaining)
			set("anthropic-ratelimit-"+l.Name+"-reset", time.Now().Add(l.ResetAfter).UTC().Format(time.RFC3339))
		default:
			set("x-ratelimit-limit-"+l.Name, l.Limit)
			set("x-ratelimit-remaining-"+l.Name, l.Remaining)
			set("x-ratelimit-reset-"+l.Name, l.ResetAfter.Round(time.Millisecond))
		}
	}
}

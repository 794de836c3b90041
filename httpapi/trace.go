package httpapi

import (
	"net/http"
	"strings"

	"go.opentelemetry.io/otel/attribute"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/tracing"
)

// startSpans starts the spans of a request. Probes and scrapes have none.
func (s *Service) startSpans(r *http.Request, route *Route) (*http.Request, tracing.Spans) {
	parents := r.Header.Get(api.HeaderTrace)
	if s.Tracer == nil && parents == "" || !strings.HasPrefix(route.Path, "/v1/") {
		return r, nil
	}
	if more := r.Header.Get(api.HeaderTraces); more != "" {
		parents += "," + more
	}
	ctx, spans := tracing.Serve(r.Context(), s.Tracer, route.Method+" "+route.Path, parents)
	return r.WithContext(ctx), spans
}

func endSpans(spans tracing.Spans, route *Route, status int, err error) {
	if status < http.StatusInternalServerError {
		err = nil // by convention, a caller's mistake is not the server's error
	}
	spans.End(err, attribute.String("http.request.method", route.Method), attribute.String("http.route", route.Path),
		attribute.Int("http.response.status_code", status))
}

// Package tracing records OpenTelemetry spans for work that several traces share.
//
// A client sends the takes of many callers in one batch, but each caller wants a complete trace. So each
// step of a batch gets one span per trace. If a request is not traced, nothing here allocates.
package tracing

import (
	"context"
	"strings"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/rlstore/rlstore/api"
)

// Spans represents one step of a request, with one span per trace.
type Spans []trace.Span

type spansKey struct{}

// Serve starts the spans of an incoming request. parents are W3C traceparents, separated by commas. If there
// are none, a new trace begins. Without a provider, nothing is recorded, but the callers' trace ids are kept.
func Serve(ctx context.Context, provider trace.TracerProvider, name, parents string) (context.Context, Spans) {
	if provider == nil {
		if parents == "" {
			return ctx, nil
		}
		provider = noop.NewTracerProvider()
	}
	var spans Spans
	for parent := range strings.SplitSeq(parents, ",") {
		remote := propagation.TraceContext{}.Extract(ctx, propagation.MapCarrier{"traceparent": parent})
		if len(spans) > 0 && !trace.SpanContextFromContext(remote).IsValid() {
			break
		}
		_, span := provider.Tracer("rlstore").Start(remote, name, trace.WithSpanKind(trace.SpanKindServer))
		spans = append(spans, span)
		if len(spans) == api.MaxTraces {
			break
		}
	}
	return With(ctx, spans), spans
}

// With returns a context whose current spans are spans.
func With(ctx context.Context, spans Spans) context.Context {
	return context.WithValue(ctx, spansKey{}, spans)
}

// From returns the current spans.
func From(ctx context.Context) Spans {
	spans, _ := ctx.Value(spansKey{}).(Spans)
	return spans
}

// Start starts a child of each span that is recorded.
func (s Spans) Start(name string) (children Spans) {
	for _, parent := range s {
		if parent.IsRecording() {
			ctx := trace.ContextWithSpan(context.Background(), parent)
			_, span := parent.TracerProvider().Tracer("rlstore").Start(ctx, name)
			children = append(children, span)
		}
	}
	return children
}

// End ends the spans. If err is not nil, it marks them as failed.
func (s Spans) End(err error, attributes ...attribute.KeyValue) {
	for _, span := range s {
		span.SetAttributes(attributes...)
		if err != nil {
			span.SetStatus(codes.Error, string(api.AsProblem(err).Code)) // the detail may contain a key
		}
		span.End()
	}
}

// Parents returns the sampled spans in the form that [Serve] takes.
func (s Spans) Parents() string {
	var list []string
	for _, span := range s {
		if c := span.SpanContext(); c.IsSampled() {
			list = append(list, traceparentOf(c))
		}
	}
	return strings.Join(list, ",")
}

func traceparentOf(c trace.SpanContext) string {
	return "00-" + c.TraceID().String() + "-" + c.SpanID().String() + "-" + (c.TraceFlags() & trace.FlagsSampled).String()
}

// TraceID returns the id of the first trace, or "".
func (s Spans) TraceID() string {
	if len(s) == 0 || !s[0].SpanContext().HasTraceID() {
		return ""
	}
	return s[0].SpanContext().TraceID().String()
}

// Client is a tracer for the Go client that continues the current spans in the cluster. It also passes on that a trace
// isn't sampled, or the node would start one of its own.
func Client(ctx context.Context, _, _ string) (traceparent string, end func(error)) {
	for _, span := range From(ctx) {
		c := span.SpanContext()
		if c.IsValid() && (traceparent == "" || c.IsSampled()) {
			traceparent = traceparentOf(c)
		}
	}
	return traceparent, func(error) {}
}

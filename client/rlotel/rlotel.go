// Package rlotel connects a client to OpenTelemetry. [Metrics] counts its decisions, and [New] makes its calls part of
// their callers' traces:
//
//	c, err := client.New(endpoints, client.WithTracer(rlotel.New(otel.GetTracerProvider())))
//
// This is a separate package, so that other users of the client don't depend on OpenTelemetry.
package rlotel

import (
	"context"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"github.com/rlstore/rlstore/client"
)

// New returns a tracer that records spans with provider. Pass it to [client.WithTracer].
func New(provider trace.TracerProvider) client.Tracer {
	tracer := provider.Tracer("github.com/rlstore/rlstore/client")
	return func(ctx context.Context, operation, policy string) (string, func(error)) {
		ctx, span := tracer.Start(ctx, "rlstore "+operation, trace.WithSpanKind(trace.SpanKindClient),
			trace.WithAttributes(attribute.String("rlstore.policy", policy)))
		headers := propagation.MapCarrier{}
		propagation.TraceContext{}.Inject(ctx, headers)
		return headers["traceparent"], func(err error) {
			if err != nil {
				span.SetStatus(codes.Error, err.Error())
			}
			span.End()
		}
	}
}

// Package otlp sends spans to a collector, as configured by the standard OTEL_* variables.
package otlp

import (
	"cmp"
	"context"
	"log/slog"
	"os"
	"strings"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/sdk/resource"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"
)

// flushTimeout keeps a dead collector from delaying a restart.
const flushTimeout = 2 * time.Second

// Protocol returns the protocol that the environment asks for, or "" if it doesn't ask for traces. As OpenTelemetry
// specifies, case doesn't matter, and an unknown value is logged and ignored.
func Protocol(log *slog.Logger) string {
	setting := func(name string) string {
		return cmp.Or(os.Getenv("OTEL_EXPORTER_OTLP_TRACES_"+name), os.Getenv("OTEL_EXPORTER_OTLP_"+name))
	}
	if strings.EqualFold(os.Getenv("OTEL_SDK_DISABLED"), "true") {
		return ""
	}
	isOn := setting("ENDPOINT") != ""
	for exporter := range strings.SplitSeq(strings.ToLower(os.Getenv("OTEL_TRACES_EXPORTER")), ",") {
		switch strings.TrimSpace(exporter) {
		case "":
		case "none":
			return ""
		case "otlp":
			isOn = true
		default:
			log.Warn("ignoring an exporter in OTEL_TRACES_EXPORTER; use otlp or none", "exporter", exporter)
		}
	}
	if !isOn {
		return ""
	}
	return cmp.Or(setting("PROTOCOL"), "http/protobuf")
}

// Open returns a provider that exports its spans, or nil if protocol is "" or the settings are unusable. The
// environment can override the attributes in service. stop sends the remaining spans.
func Open(
	protocol string, service map[string]string, log *slog.Logger, opts ...sdk.TracerProviderOption,
) (_ trace.TracerProvider, stop func()) {
	ctx := context.Background()
	var exporter sdk.SpanExporter
	var err error
	switch strings.ToLower(strings.TrimSpace(protocol)) {
	case "":
		return nil, func() {}
	case "grpc":
		exporter, err = otlptracegrpc.New(ctx)
	default:
		log.Warn("sending traces as http/protobuf; the only other protocol is grpc", "ignored", protocol)
		fallthrough
	case "http", "http/protobuf":
		exporter, err = otlptracehttp.New(ctx)
	}
	if err != nil {
		log.Warn("sending no traces; check the OTEL_EXPORTER_OTLP variables", "error", err)
		return nil, func() {}
	}
	var attributes []attribute.KeyValue
	for name, value := range service {
		if value != "" {
			attributes = append(attributes, attribute.String(name, value))
		}
	}
	res, err := resource.New(ctx, resource.WithAttributes(attributes...), resource.WithFromEnv())
	if err != nil {
		log.Warn("ignoring a part of OTEL_RESOURCE_ATTRIBUTES; write it as a=1,b=2", "error", err)
	}
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(err error) { log.Warn("tracing error", "error", err) }))
	provider := sdk.NewTracerProvider(append(opts, sdk.WithBatcher(exporter), sdk.WithResource(res))...)
	return provider, func() {
		ctx, cancel := context.WithTimeout(ctx, flushTimeout)
		defer cancel()
		if err := provider.Shutdown(ctx); err != nil {
			otel.Handle(err)
		}
	}
}

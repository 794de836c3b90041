package otlp

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestNoValueOfAVariableStopsANode(t *testing.T) {
	for _, c := range []struct {
		variable, value string
		isOn, warns     bool
	}{
		{"EXPORTER_OTLP_PROTOCOL", "GRPC", true, false},
		{"EXPORTER_OTLP_PROTOCOL", "http/json", true, true},
		{"TRACES_EXPORTER", "OTLP,", true, false},
		{"TRACES_EXPORTER", "otlp, console", true, true},
		{"TRACES_EXPORTER", "zipkin", true, true},
		{"TRACES_EXPORTER", "None", false, false},
		{"RESOURCE_ATTRIBUTES", "team=shop,", true, true},
	} {
		t.Run(c.variable+"="+c.value, func(t *testing.T) {
			t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", "http://127.0.0.1:1")
			t.Setenv("OTEL_"+c.variable, c.value)
			var text strings.Builder
			log := slog.New(slog.NewTextHandler(&text, nil))
			provider, stop := Open(Protocol(log), nil, log)
			stop()
			testutil.Equal(t, "exports", provider != nil, c.isOn)
			testutil.Equal(t, "warns, in "+text.String(), strings.Contains(text.String(), "WARN"), c.warns)
		})
	}
}

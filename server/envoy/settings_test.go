package envoy

import (
	"io"
	"strings"
	"testing"
)

func TestBadSettingsAreNamed(t *testing.T) {
	for name, value := range (vars{
		"GRPC_PORT":            "x",
		"SHADOW_MODE":          "yes",
		"STATS_FLUSH_INTERVAL": "10",
		"EXTRA_TAGS":           "a",
		"CONFIG_TYPE":          "file",
		"LOG_LEVEL":            "loud",
		"USE_PROMETHEUS":       "true",
	}) {
		getenv := func(n string) string { return vars{name: value}[n] }
		if _, err := ReadSettings(getenv, io.Discard); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("%s=%s: got %v, want an error that names the variable", name, value, err)
		}
	}
}

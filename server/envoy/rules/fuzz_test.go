package rules

import (
	"io"
	"strings"
	"testing"
)

// No file may crash the service, and each error must name its file.
func FuzzParse(f *testing.F) {
	f.Add([]byte(matchRules))
	f.Add([]byte("null"))
	for _, rules := range []string{
		"{key: k, rate_limit: {unit: day, requests_per_unit: 5, replaces: [{name: x}]}}",
		"&a {key: k, rate_limits: [{unlimited: true}], metadata: {a: [1]}}, *a, null",
	} {
		f.Add([]byte("{domain: d, descriptors: [" + rules + "]}"))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		var config Config
		d, err := Parse("f.yaml", text)
		if err == nil {
			Lint([]Document{d})
			config, err = Build([]Document{d}, Options{})
		}
		if err != nil && !strings.HasPrefix(err.Error(), "f.yaml: ") {
			t.Errorf("the error %q does not name the file", err)
		}
		config.Print(io.Discard)
	})
}

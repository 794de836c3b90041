package api

import (
	"encoding/json"
	"testing"
)

func TestDurationUsesTheShortestString(t *testing.T) {
	for in, want := range map[string]string{
		"1s": "1s", "60s": "1m", "24h": "24h", "90m": "1h30m", "1500ms": "1.5s", "8784h": "8784h", "61s": "1m1s",
	} {
		var d Duration
		if err := json.Unmarshal([]byte(`"`+in+`"`), &d); err != nil {
			t.Fatal(err)
		}
		if d.String() != want {
			t.Errorf("%s became %s, want %s", in, d, want)
		}
	}
}

func TestMalformedDurationsAreRejected(t *testing.T) {
	for _, bad := range []string{`1`, `"1"`, `"abc"`, `null1`, `{}`} {
		var d Duration
		if err := json.Unmarshal([]byte(bad), &d); err == nil {
			t.Errorf("%s was accepted as %s", bad, d)
		}
	}
}

package api

import (
	"encoding/json"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestDurationUsesTheShortestString(t *testing.T) {
	for in, want := range map[string]string{
		"1s": "1s", "60s": "1m", "24h": "24h", "90m": "1h30m", "1500ms": "1.5s", "8784h": "8784h", "61s": "1m1s",
	} {
		var d Duration
		testutil.Must(t, json.Unmarshal([]byte(`"`+in+`"`), &d))
		if d.String() != want {
			t.Errorf("%s became %s, want %s", in, d, want)
		}
	}
}

func TestMalformedDurationsAreRejected(t *testing.T) {
	for _, bad := range []string{`1`, `"1"`, `"abc"`, `null`, `{}`} {
		var d Duration
		if err := json.Unmarshal([]byte(bad), &d); err == nil {
			t.Errorf("%s was accepted as %s", bad, d)
		}
	}
}

func FuzzDurationText(f *testing.F) {
	for _, s := range []string{
		"1s", "24h", "1h30m", "1.5h", "-2562047h47m16.854775808s", "1us", "0", "month", "20h10m0s", "1h0m0.5s",
	} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		text, err := json.Marshal(s)
		testutil.Must(t, err)
		var d, again Duration
		if d.UnmarshalJSON(text) != nil {
			return
		}
		if text, err = d.MarshalJSON(); err != nil {
			t.Fatal(err)
		}
		if err := again.UnmarshalJSON(text); err != nil || again != d {
			t.Fatalf("%q is %d ns; encoded as %s, it becomes %d ns, %v", s, d, text, again, err)
		}
	})
}

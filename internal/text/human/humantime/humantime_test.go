package humantime

import (
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/text/human"
)

func TestEachTimeIsUnderstoodOrRefused(t *testing.T) {
	for want, texts := range map[string]string{
		"2026-01-01T00:00:00Z": "1767225600|@1767225600|1767225600000|@1767225600000|1767225600000000|1767225600.0|" +
			"2026-01-01T00:00:00+00:00|2026-01-01T00:00Z|2026-01-01T02:00:00+0200|2026-01-01 00:00:00+00|" +
			"2026-01-01 00:00:00 UTC|2025-12-31 19:00:00 -0500|2026-01-01 01:00:00|2026-01-01T01:00\r|" +
			"Thu, 01 Jan 2026 00:00:00 GMT|Thu Jan  1 00:00:00 UTC 2026|Thu, 01 Jan 2026 01:00:00 +0100",
		"2026-01-01T00:00:00.25Z": "1767225600250|1767225600.25|1767225600250000000|2026-01-01T00:00:00,250000000+00:00",
		"2025-12-31T23:00:00Z":    "2026-01-01",
		"1970-01-01T00:00:00Z":    "@0",
		"write 2026-01-31":        "20260131",

		"write 2026-01-31T12:00:00":                "202601311200|20260131120000",
		"write 2026-01-31T12:00:00 or @2026013112": "2026013112",

		"the order of day and month differs by country; write the year first, as in 2026-01-31":   "01/02/2026|1.2.26 12:00",
		"the name of a zone can have several meanings; write an offset, as 'date -Iseconds' does": "2026-01-01 00:00:00 CST",

		human.ErrSyntax.Error(): "|@|30|2026|86400|17672256000|0000000001|-1767225600|2026-02-30|2026-01-01T00:00:00 01:00|1.76723E+09",
	} {
		for text := range strings.SplitSeq(texts, "|") {
			at, err := Parse(text, time.FixedZone("", 3600))
			got := at.UTC().Format(time.RFC3339Nano)
			if err != nil {
				got = err.Error()
			}
			if !strings.HasSuffix(got, want) {
				t.Errorf("%q: got %s, want %s", text, got, want)
			}
		}
	}
}

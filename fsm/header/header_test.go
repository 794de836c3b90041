package header

import (
	"bytes"
	"testing"
)

func TestOpenDetectsEveryFlippedBitAndTruncation(t *testing.T) {
	entry := Seal(append(Begin(nil, 3), "a body"...), 7)
	if kind, timestamp, body, err := Open(entry); kind != 3 || timestamp != 7 || string(body) != "a body" {
		t.Fatalf("got kind %d, stamp %d, body %q: %v", kind, timestamp, body, err)
	}
	for bit := range 8 * len(entry) {
		bad := bytes.Clone(entry)
		bad[bit/8] ^= 1 << (bit % 8)
		if _, _, _, err := Open(bad); err == nil {
			t.Errorf("Open accepts the entry with bit %d flipped", bit)
		}
		if _, _, _, err := Open(entry[:bit/8]); err == nil {
			t.Errorf("Open accepts the first %d bytes", bit/8)
		}
	}
}

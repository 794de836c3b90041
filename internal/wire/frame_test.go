package wire

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// Clients and nodes are upgraded separately, so these bytes must not change.
func TestAFrameHeaderKeepsItsBytes(t *testing.T) {
	const encoded = "\x00\x00\x01\x02\x01\xf7\x00\x05"
	want := FrameHeader{Length: 258, Status: 503, RetryAfter: 5}
	testutil.Equal(t, "encoded", fmt.Sprintf("%x", want.Encode()), fmt.Sprintf("%x", encoded))
	got, err := ReadFrameHeader(strings.NewReader(encoded))
	testutil.Must(t, err)
	testutil.Equal(t, "decoded", got, want)
}

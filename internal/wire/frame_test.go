package wire

import (
	"bufio"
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

func TestTheHeadersOfCallsKeepTheirBytes(t *testing.T) {
	const encoded = "\x00\x00\x00\x00\x00\x00\x00\x07\x00\x00\x01\x02\x00\x04\x00\x05"
	call := CallHeader{ID: 7, Length: 258, Kind: CallRoutes, TraceBytes: 5}
	answer := AnswerHeader{ID: 7, Length: 258, Status: 4, RetryAfter: 5}
	testutil.Equal(t, "encoded", fmt.Sprintf("%x", answer.Append(call.Append(nil))), fmt.Sprintf("%x", encoded+encoded))
	in := bufio.NewReader(strings.NewReader(encoded + encoded))
	gotCall, err := ReadCallHeader(in)
	testutil.Must(t, err)
	testutil.Equal(t, "the call", gotCall, call)
	gotAnswer, err := ReadAnswerHeader(in)
	testutil.Must(t, err)
	testutil.Equal(t, "the answer", gotAnswer, answer)
}

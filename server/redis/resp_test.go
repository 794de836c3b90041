package redis

import (
	"bufio"
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// An accepted array is within the size limits, and reads the same after it is encoded again.
func FuzzReadCommand(f *testing.F) {
	for _, seed := range []string{
		"PING a\r\n", "*2\r\n$4\r\nECHO\r\n$2\r\n\r\n\r\n", "*0\r\n", "*1\r\n\n", "*1\r\n$-1\r\n", "*1025\r\n",
	} {
		f.Add([]byte(seed))
	}
	read := func(b []byte) ([]string, error) { return readCommand(bufio.NewReader(bytes.NewReader(b))) }
	f.Fuzz(func(t *testing.T, input []byte) {
		words, err := read(input)
		if err != nil || input[0] != '*' { // only the buffer limits a line of words
			return
		}
		testutil.Between(t, "accepted words", len(words), 0, maxWords)
		testutil.Between(t, "accepted bytes", len(strings.Join(words, "")), 0, maxCommandBytes)
		var command array
		for _, word := range words {
			command = append(command, word)
		}
		if again, err := read(appendReply(nil, command, false)); err != nil || !slices.Equal(again, words) {
			t.Fatalf("%q came back as %q, %v", words, again, err)
		}
	})
}

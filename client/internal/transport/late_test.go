package transport

import (
	"io"
	"testing"
)

// A caller may leave just as its answer arrives, or before.
func TestALateAnswerNeverReachesTheNextCall(t *testing.T) {
	for _, arrivesFirst := range []bool{true, false} {
		s := newStream(&link{ctx: t.Context()}, io.Discard)
		left, _ := s.expect()
		if arrivesFirst {
			s.deliver(left, answer{})
		}
		s.forget(left)
		_, answered := s.expect()
		if s.deliver(left, answer{}); len(answered) > 0 {
			t.Errorf("the next call has the answer that came before it began: %v", arrivesFirst)
		}
	}
}

package client

import "testing"

// Background calls have no span, so they would send the trace of the call's previous user.
func TestAPooledCallForgetsItsTrace(t *testing.T) {
	c := new(Client)
	call := c.newCall(1)
	call.Trace = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
	c.freeCall(call)
	if call.Trace != "" {
		t.Errorf("the trace is still %q", call.Trace)
	}
}

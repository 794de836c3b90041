package httpapi

import (
	"testing"

	"go.uber.org/goleak"
)

// TestMain checks that tests don't leak goroutines.
func TestMain(m *testing.M) {
	// After some errors, net/http sleeps before it closes the connection, for longer than goleak waits.
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("net/http.(*conn).closeWriteAndWait"))
}

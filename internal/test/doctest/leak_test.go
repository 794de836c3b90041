//go:build check

package doctest

import (
	"testing"

	"go.uber.org/goleak"
)

// TestMain checks that tests don't leak goroutines.
func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

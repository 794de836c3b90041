// Package promises tests what the docs promise of limits, through the Go client and a store whose clock the tests
// control. Unlike the oracle, it knows nothing about how the limits are computed, so it can tell that a rule itself is
// wrong.
package promises

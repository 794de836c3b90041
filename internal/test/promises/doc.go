// Package promises tests the documented guarantees of limits, using the Go client and an in-memory cluster whose clock
// the tests control. Unlike the oracle, it doesn't reimplement the limits, so it can detect that a rule itself is
// wrong.
package promises

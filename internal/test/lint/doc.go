// Package lint checks rules that only this module has: imports point down, state machines are
// deterministic, the code that they borrow is frozen, flags are read as they are written,
// and the tests and paths in the documentation exist.
//
// To run the checks, run the package's tests.
package lint

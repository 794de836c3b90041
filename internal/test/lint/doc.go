// Package lint enforces this module's own rules: packages import only lower layers, state machines are deterministic,
// the code that they use from other packages is frozen, flags are read as they are written, and the tests and paths
// named in the documentation exist.
//
// To run the checks, run the package's tests.
package lint

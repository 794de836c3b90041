// Package invariants tests the invariants by which usage, credits and debts add up. It contains only tests.
//
// The tests drive the HTTP API of an in-memory node. They are based on the rules in docs/usage-reference.md,
// docs/credits.md and docs/overrides.md rather than on the state machine. cases_test.go has examples with exact
// numbers, invariants_test.go checks the invariants on the random requests from random_test.go, and random_days_test.go
// compares billing day changes with a model. lifecycles_test.go does the same for plans, trials, contracts, boosts and
// actions. For a longer search, run:
//
//	TEST_SEED=1000 go test ./internal/test/invariants -run "Invariants|ThroughMoves|Lifecycles" -seeds 500
package invariants

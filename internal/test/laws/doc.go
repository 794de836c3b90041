// Package laws tests that usage, credits and debts add up. It has only tests.
//
// They drive the HTTP API of a node in memory, and know the rules from docs/usage-reference.md,
// docs/credits.md and docs/overrides.md, but nothing of the state machine.
// cases_test.go has examples with exact numbers. laws_test.go checks laws on the random requests of
// random_test.go, and random_days_test.go compares moves of a billing day with a model. For a longer search, run:
//
//	TEST_SEED=1000 go test ./internal/test/laws -run "Laws|ThroughMoves" -seeds 500
package laws

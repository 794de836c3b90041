// Package frontends runs one table of test cases through every front end, such as the Go client, HTTP, an edge and the Redis
// port, because they must all follow the rules in internal/pipeline/localdecide. The outage cases come from sdk/scenarios.json.
//
// The tests can't live in internal/pipeline/localdecide, because the client imports that package. A user's go mod tidy loads the tests
// of every imported package, so it would pull in all of a node's dependencies.
package frontends

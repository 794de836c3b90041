// Package ways runs one table of cases through all ways in, such as the client, HTTP, an edge and the Redis port. They
// must all follow the rules of internal/steps. The rows about outages are those of sdk/scenarios.json.
//
// The tests are not in that package because the client imports it. A user's go mod tidy loads the tests of every
// imported package, so it would need all the modules of a node.
package ways

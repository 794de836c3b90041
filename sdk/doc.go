// Package sdk tests the packages for Node.js and Python against real nodes, and compares them with the Go client.
// See TESTING.md.
package sdk

// Package sdk tests the Node.js and Python SDKs against real nodes, and compares them with the Go client.
// See TESTING.md.
package sdk

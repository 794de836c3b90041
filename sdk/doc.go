// Package sdk tests the packages for Node.js and Python against real nodes. See TESTING.md.
package sdk

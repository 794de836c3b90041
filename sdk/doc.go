// Package sdk tests the packages for Node.js and Python against real nodes. See README.md.
package sdk

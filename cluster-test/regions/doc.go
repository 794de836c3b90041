// Package regions tests docs/regions.md with real processes: a home cluster of three nodes, and three regions of two
// edges each, which reach it through links with a round trip of 80 ms.
//
// The test asserts only the promises that don't depend on speed. `make regions` measures the others.
package regions

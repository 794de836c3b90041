// Package faults tests a cluster of real processes with random faults that need a real kernel. README.md
// explains how to use it.
package faults

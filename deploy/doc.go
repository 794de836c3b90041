// Package deploy contains the tests for the Helm chart, the OS packages and the workflows.
package deploy

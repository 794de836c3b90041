// Package deploy tests the Helm chart, the packages and the workflows.
package deploy

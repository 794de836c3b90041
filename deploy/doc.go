// Package deploy tests the Helm chart and the packages.
package deploy

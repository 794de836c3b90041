// Package frameworks contains the adapters from docs/go-frameworks.md. Copy the file for your framework.
package frameworks

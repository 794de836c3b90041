// Package frameworks has the adapters of docs/go-frameworks.md. Copy the file for your framework.
package frameworks

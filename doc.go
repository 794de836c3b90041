// Package rlstore is the root package of rlstore, a distributed rate limiter that many servers can share. A cluster,
// usually of three nodes, replicates every count with Raft, so limits still hold when a machine fails.
//
// To use it from Go, start with [github.com/rlstore/rlstore/client]:
//
//	c, err := client.New([]string{"http://127.0.0.1:8101"})
//	...
//	d, err := c.Take(ctx, "demo", "user:42", 1)
//
// [github.com/rlstore/rlstore/client/rlhttp] adds rate limiting to an HTTP server, and
// [github.com/rlstore/rlstore/client/rltest] replaces the cluster in your tests. The command in cmd/rlstore runs the
// nodes, and "rlstore dev" starts three of them on your machine.
//
// This package itself contains only the OpenAPI description of the HTTP API.
package rlstore

import _ "embed"

// OpenAPI is the text of openapi.yaml.
//
//go:embed openapi.yaml
var OpenAPI []byte

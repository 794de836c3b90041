// Package edgeproxy tests docs/edge-proxy.md with real edges, nginx, PHP and curl. Most tests compare a site with the
// same site without rlstore. It also runs the table of abusive visitors, and measures the CPU time of a request.
package edgeproxy

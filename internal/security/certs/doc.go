// Package certs loads a node's certificates, reloads them when the files change, and configures TLS for both ports. It
// also generates certificates for users who don't have a CA.
//
// A node's certificate directory has the same files as a Kubernetes TLS secret: ca.crt, tls.crt and tls.key. The
// certificate must include the DNS name node.<cluster name>. Because only nodes have such a certificate, no one else
// can use the inter-node port, and nodes of different clusters can't connect to each other even if they share a CA.
package certs

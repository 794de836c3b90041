// Package certs reads the certificates of a node, reloads them when the files change, and configures
// TLS for both ports. It also creates certificates for people who don't have a CA.
//
// A node's directory has the same files as a Kubernetes TLS secret: ca.crt, tls.crt and tls.key. The
// certificate needs the DNS name node.<cluster name>. Only nodes have such a certificate, so nobody
// else can use the port for nodes. Nodes of different clusters can't connect, even if they share a CA.
package certs

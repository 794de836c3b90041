package certs

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/rlstore/rlstore/internal/text/textfile"
	"github.com/rlstore/rlstore/internal/util/bounded"
)

// The files in a node's directory.
const (
	caFile   = "ca.crt"
	certFile = "tls.crt"
	keyFile  = "tls.key"
)

// nodeName returns the DNS name that all nodes of a cluster have in their certificates.
func nodeName(cluster string) string { return "node." + cluster }

// Files names the certificates of a node. Dir or HTTPCert must be set.
type Files struct {
	Dir         string // contains the certificates for both ports
	ClusterName string
	// HTTPCert and HTTPKey, if set, replace the certificate in Dir for the API port.
	HTTPCert, HTTPKey string
	// Host is the name or IP address at which clients reach the node, or "" if that is unknown.
	Host string
}

// bundle holds the parsed certificates. It is immutable.
type bundle struct {
	api, node *certificate   // may be the same; node is nil without Files.Dir
	roots     *x509.CertPool // nil if node is nil
}

type certificate struct {
	tls.Certificate
	file    string
	expires time.Time         // when it or its CA expires, whichever is first
	due     *x509.Certificate // it or its CA, whichever is to be renewed first; see warnFrom
}

// content maps the path of each file to its bytes.
type content map[string][]byte

func (c content) equal(other content) bool { return maps.EqualFunc(c, other, bytes.Equal) }

// path returns the path of a file in Dir.
func (f Files) path(name string) string { return filepath.Join(f.Dir, name) }

// read returns the files' contents. After an error, it returns those that it has read so far.
func (f Files) read() (c content, err error) {
	c = content{}
	if f.Dir != "" {
		err = c.add(f.path(caFile), f.path(certFile), f.path(keyFile))
		if missing, ok := errors.AsType[*fs.PathError](err); ok && errors.Is(err, fs.ErrNotExist) {
			return c, fmt.Errorf("%s is missing; --certs-dir must be the directory of one node, with %s, %s and %s",
				missing.Path, caFile, certFile, keyFile)
		}
	}
	if err == nil && f.HTTPCert != "" {
		err = c.add(f.HTTPCert, f.HTTPKey)
	}
	return c, err
}

func (c content) add(paths ...string) (err error) {
	for _, path := range paths {
		if c[path], err = bounded.ReadFile(path); err != nil {
			return err
		}
		c[path] = textfile.Convert(c[path]) // not Decode, because comments in PEM files may have any encoding
	}
	return nil
}

// LoadKeyPair is like [tls.LoadX509KeyPair], but accepts files with a byte order mark.
func LoadKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	c := content{}
	if err := c.add(certFile, keyFile); err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(c[certFile], c[keyFile])
}

// parse returns an error if the node could not use the files.
func (f Files) parse(c content) (b *bundle, err error) {
	b = &bundle{}
	if f.Dir != "" {
		if b.roots, err = parsePool(f.path(caFile), c[f.path(caFile)]); err != nil {
			return nil, err
		}
		if b.node, err = c.certificate(f.path(certFile), f.path(keyFile)); err != nil {
			return nil, err
		}
		chains, err := verify(b.node.chain(), b.roots, f.ClusterName)
		if err != nil {
			return nil, fmt.Errorf("%s %w", b.node.file, err)
		}
		b.node.setDates(chains)
		b.api = b.node
	}
	if f.HTTPCert != "" {
		if b.api, err = c.certificate(f.HTTPCert, f.HTTPKey); err != nil {
			return nil, err
		}
	}
	return b, nil
}

func (c content) certificate(file, key string) (*certificate, error) {
	pair, err := tls.X509KeyPair(c[file], c[key])
	if err != nil {
		return nil, fmt.Errorf("%s and its key cannot be used: %w", file, err)
	}
	return &certificate{pair, file, pair.Leaf.NotAfter, pair.Leaf}, nil
}

// chain returns the certificate, followed by those of intermediate CAs.
func (c *certificate) chain() (list []*x509.Certificate) {
	for _, der := range c.Certificate.Certificate {
		if cert, err := x509.ParseCertificate(der); err == nil {
			list = append(list, cert)
		}
	}
	return list
}

// verify checks that a certificate belongs to a node of the cluster. It accepts any key usage, because nodes
// are both servers and clients. The error reads as a sentence when you put the file's name in front.
func verify(chain []*x509.Certificate, roots *x509.CertPool, cluster string) ([][]*x509.Certificate, error) {
	intermediates := x509.NewCertPool()
	for _, c := range chain[1:] {
		intermediates.AddCert(c)
	}
	chains, err := chain[0].Verify(x509.VerifyOptions{
		DNSName: nodeName(cluster), Roots: roots, Intermediates: intermediates,
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
	})
	var unknown x509.UnknownAuthorityError
	var name x509.HostnameError
	var invalid x509.CertificateInvalidError
	isNodeName := func(name string) bool { return strings.EqualFold(name, nodeName(cluster)) }
	isListed := slices.ContainsFunc(chain[0].DNSNames, isNodeName)
	switch {
	case err == nil && !isListed && strings.Contains(cluster, "."): // a web server may have a wildcard for that domain
		return nil, fmt.Errorf("has only a wildcard for the DNS name %s, and must list that name itself", nodeName(cluster))
	case err == nil:
		return chains, nil
	case errors.As(err, &unknown):
		return nil, fmt.Errorf("is not from a CA in %s", caFile)
	case errors.As(err, &name):
		return nil, fmt.Errorf("does not have the DNS name %s", name.Host)
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		// err's text changes with the time, so it would be logged at every poll
		return nil, fmt.Errorf("or its CA is only valid from %s to %s",
			formatTime(invalid.Cert.NotBefore), formatTime(invalid.Cert.NotAfter))
	}
	return nil, fmt.Errorf("cannot be used: %w", err)
}

func formatTime(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 MST") }

// setDates takes the dates from the longest-lived chain. A chain expires as soon as any of its certificates does.
func (c *certificate) setDates(chains [][]*x509.Certificate) {
	c.expires = time.Time{}
	for _, chain := range chains {
		first := slices.MinFunc(chain, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
		if first.NotAfter.After(c.expires) {
			c.expires = first.NotAfter
			c.due = slices.MinFunc(chain, func(a, b *x509.Certificate) int { return warnFrom(a).Compare(warnFrom(b)) })
		}
	}
}

// warnFrom returns when the warnings about a certificate begin: 14 days before it expires, or in the last quarter of a
// short life. By then, an automatic renewal is late: cert-manager renews when a third is left.
func warnFrom(c *x509.Certificate) time.Time {
	return c.NotAfter.Add(-min(14*24*time.Hour, c.NotAfter.Sub(c.NotBefore)/4))
}

// LoadPool reads a PEM file with the CAs to trust.
func LoadPool(path string) (*x509.CertPool, error) {
	data, err := bounded.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return parsePool(path, textfile.Convert(data))
}

func parsePool(path string, data []byte) (*x509.CertPool, error) {
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(data) {
		return nil, fmt.Errorf("%s has no certificate in PEM format", path)
	}
	return pool, nil
}

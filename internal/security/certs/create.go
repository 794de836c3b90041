package certs

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/rlstore/rlstore/internal/util/bounded"
)

const (
	caLifetime   = 10 * 365 * 24 * time.Hour
	nodeLifetime = 2 * 365 * 24 * time.Hour
)

var dnsLabel = regexp.MustCompile(`^[\w-]+$`)

// CheckClusterName returns an error if a cluster can't have this name. It may be a domain, because a company's CA may
// sign no other names.
func CheckClusterName(name string) error {
	for label := range strings.SplitSeq(name, ".") {
		if !dnsLabel.MatchString(label) {
			return CheckOwnClusterName(name)
		}
	}
	return nil
}

// CheckOwnClusterName is like [CheckClusterName], for the certificates of [CreateNode]. They could pose as any host of
// a domain.
func CheckOwnClusterName(name string) error {
	if !dnsLabel.MatchString(name) {
		return fmt.Errorf("%q cannot be part of a DNS name; use letters, digits and hyphens", name)
	}
	return nil
}

// CreateCA creates a CA in dir/ca. It never replaces one.
func CreateCA(dir string) error {
	dir = filepath.Join(dir, "ca")
	t := newTemplate("rlstore CA", caLifetime)
	t.IsCA, t.BasicConstraintsValid, t.MaxPathLenZero = true, true, true
	t.KeyUsage = x509.KeyUsageCertSign
	return create(dir, "ca", t, nil)
}

// CreateNode creates the directory dir/name for a node, signed by the CA in dir/ca. hosts are the
// names and IP addresses at which clients reach the node. It never replaces a certificate.
func CreateNode(dir, name, cluster string, hosts []string) error {
	caPath := filepath.Join(dir, "ca", "ca")
	if _, err := os.Stat(caPath + ".crt"); errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("there is no CA in %s; create one with 'rlstore cert ca'", filepath.Dir(caPath))
	}
	ca, err := LoadKeyPair(caPath+".crt", caPath+".key")
	if err != nil {
		return fmt.Errorf("cannot use the CA in %s: %w", filepath.Dir(caPath), err)
	}
	t := newTemplate(name, nodeLifetime)
	t.KeyUsage = x509.KeyUsageDigitalSignature
	t.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	t.DNSNames = []string{nodeName(cluster)}
	for _, h := range append(hosts, "localhost", "127.0.0.1", "::1") { // for commands on the same machine
		if ip := net.ParseIP(h); ip != nil {
			t.IPAddresses = append(t.IPAddresses, ip)
		} else {
			t.DNSNames = append(t.DNSNames, h)
		}
	}
	dir = filepath.Join(dir, name)
	if err := create(dir, "tls", t, &ca); err != nil {
		return err
	}
	trusted, err := bounded.ReadFile(caPath + ".crt") // the whole file: it lists two CAs during a rotation
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, caFile), trusted, 0o644)
}

func newTemplate(name string, lifetime time.Duration) *x509.Certificate {
	now := time.Now()
	return &x509.Certificate{
		Subject:   pkix.Name{CommonName: name},
		NotBefore: now.Add(-time.Hour), // other clocks may be behind
		NotAfter:  now.Add(lifetime),
	}
}

// create writes base.key and base.crt to a new directory. Without a CA, the certificate signs itself.
func create(dir, base string, t *x509.Certificate, ca *tls.Certificate) error {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	parent, signer := t, crypto.PrivateKey(key)
	if ca != nil {
		parent, signer = ca.Leaf, ca.PrivateKey
	}
	cert, err := x509.CreateCertificate(rand.Reader, t, parent, key.Public(), signer)
	if err != nil {
		return err
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(dir), 0o755); err != nil {
		return err
	}
	err = os.Mkdir(dir, 0o755)
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%s already exists, so nothing was changed. To replace it, move it aside first", dir)
	}
	if err != nil {
		return err
	}
	return errors.Join(
		writePEM(filepath.Join(dir, base+".key"), 0o600, "PRIVATE KEY", private),
		writePEM(filepath.Join(dir, base+".crt"), 0o644, "CERTIFICATE", cert),
	)
}

func writePEM(path string, mode fs.FileMode, kind string, der []byte) error {
	return os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), mode)
}

package certs

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/internal/util/poll"
)

// pollEvery is how often the files are read. A change counts after two polls.
const pollEvery = 2 * time.Second

// Store holds a node's current certificates.
type Store struct {
	files   Files
	logger  *slog.Logger
	current atomic.Pointer[bundle]
	broken  atomic.Pointer[error] // why the newest files are not in use; nil if they are

	// Only Run uses these, after Open.
	seen   content  // what the last poll read
	loaded content  // what current was read from
	logged []string // warnings that need not be logged again
}

// Open reads the files. Run must be called to notice later changes.
func Open(files Files, logger *slog.Logger) (*Store, error) {
	content, err := files.read()
	if err != nil {
		return nil, err
	}
	current, err := files.parse(content)
	if err != nil {
		return nil, err
	}
	s := &Store{files: files, logger: logger, seen: content, loaded: content}
	s.current.Store(current)
	return s, nil
}

// Run reloads the files when they change, until ctx ends.
func (s *Store) Run(ctx context.Context) {
	poll.Every(ctx, pollEvery, func(context.Context) { s.poll() })
}

// poll reads the files. It loads changed files only after two polls agree, in case they are still being
// written.
func (s *Store) poll() {
	content, err := s.files.read()
	stable := content.equal(s.seen)
	s.seen = content
	if !stable {
		return
	}
	if err == nil && !content.equal(s.loaded) {
		err = s.reload(content)
	}
	if err == nil {
		s.broken.Store(nil)
	} else {
		s.broken.Store(&err)
	}
	warnings := append(s.Warnings(), s.Problem())
	for _, w := range warnings {
		if w != "" && !slices.Contains(s.logged, w) {
			s.logger.Warn(w)
		}
	}
	s.logged = warnings
}

// reload switches to the certificates in c if they are usable.
func (s *Store) reload(c content) error {
	next, err := s.files.parse(c)
	if err != nil {
		return err
	}
	if err := s.checkReplacement(next); err != nil {
		return err
	}
	s.current.Store(next)
	s.loaded = c
	s.logger.Info("loaded new certificates")
	return nil
}

// checkReplacement returns an error if nodes or clients that accept the current certificates would reject
// next.
func (s *Store) checkReplacement(next *bundle) error {
	old := s.current.Load()
	if old.node != nil && time.Now().Before(old.node.expires) {
		if _, err := verify(next.node.chain(), old.roots, s.files.ClusterName); err != nil {
			return fmt.Errorf("%s is from a different CA than before, so the other nodes would reject it. "+
				"To change the CA, list both CAs in %s on all nodes, then restart this node", next.node.file, caFile)
		}
	}
	if s.checkHost(old) != nil {
		return nil // next can't be worse
	}
	return s.checkHost(next)
}

// checkHost returns an error if the API's certificate lacks the name that clients use to reach the node.
func (s *Store) checkHost(c *bundle) error {
	if s.files.Host == "" || c.api.Leaf.VerifyHostname(s.files.Host) == nil {
		return nil
	}
	return fmt.Errorf("%s is not valid for %s, so clients would reject it. Replace it, or correct --http-advertise",
		c.api.file, s.files.Host)
}

// Problem says why other nodes and clients reject the certificates, or returns "".
func (s *Store) Problem() string {
	current := s.current.Load()
	for _, c := range []*certificate{current.node, current.api} {
		if c != nil && time.Now().After(c.expires) {
			return fmt.Sprintf("%s or its CA expired at %s, so new connections fail. Replace it now",
				c.file, formatTime(c.expires))
		}
	}
	if err := s.checkHost(current); err != nil {
		return err.Error()
	}
	return ""
}

// Warnings says what an operator should do soon.
func (s *Store) Warnings() (list []string) {
	if err := s.broken.Load(); err != nil {
		list = append(list,
			fmt.Sprintf("the new certificate files cannot be used, so the old certificates stay in use: %v. "+
				"Fix the files before you restart, or the node won't start", *err))
	}
	current := s.current.Load()
	for _, c := range slices.Compact([]*certificate{current.node, current.api}) {
		if c != nil && time.Now().Before(c.expires) && time.Now().After(warnFrom(c.due)) {
			list = append(list, fmt.Sprintf("%s or its CA expires at %s; replace it before then",
				c.file, formatTime(c.due.NotAfter)))
		}
	}
	return list
}

// APITLS returns the TLS configuration of the API, or nil if s is nil.
func (s *Store) APITLS() *tls.Config {
	if s == nil {
		return nil
	}
	return &tls.Config{
		MinVersion: tls.VersionTLS12,
		NextProtos: []string{"http/1.1"}, // as without TLS
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			return &s.current.Load().api.Certificate, nil
		},
	}
}

// NodeTLS returns the TLS configuration for connections between nodes, for both sides, or nil if the
// node has no certificate for them.
func (s *Store) NodeTLS() *tls.Config {
	if s == nil || s.current.Load().node == nil {
		return nil
	}
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			return &s.current.Load().node.Certificate, nil
		},
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return &s.current.Load().node.Certificate, nil
		},
		// These two only turn off the checks of package tls. VerifyConnection always runs, and
		// uses the current CAs.
		ClientAuth:         tls.RequireAnyClientCert,
		InsecureSkipVerify: true,
		VerifyConnection: func(c tls.ConnectionState) error {
			if _, err := verify(c.PeerCertificates, s.current.Load().roots, s.files.ClusterName); err != nil {
				return &tls.CertificateVerificationError{UnverifiedCertificates: c.PeerCertificates, Err: err}
			}
			return nil
		},
		DynamicRecordSizingDisabled: true, // batches are large
	}
}

// Expiry returns when the first certificate or CA expires.
func (s *Store) Expiry() time.Time {
	c := s.current.Load()
	if c.node != nil && c.node.expires.Before(c.api.expires) {
		return c.node.expires
	}
	return c.api.expires
}

// ClusterNames returns the clusters that would take the API's certificate for that of a node, if they trust its CA.
func (s *Store) ClusterNames() (names []string) {
	for _, name := range s.current.Load().api.Leaf.DNSNames {
		if cluster, ok := strings.CutPrefix(name, nodeName("")); ok {
			names = append(names, cluster)
		}
	}
	return names
}

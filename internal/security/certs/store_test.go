package certs

import (
	"bytes"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// Kubernetes mounts a secret as links to ..data/tls.crt and so on. ..data is itself a link, which moves to
// a new directory when cert-manager has renewed the certificate.
func TestNewCertificatesAreUsedWithoutARestart(t *testing.T) {
	first, second := newCA(t, "c", "n1"), newCA(t, "c", "n1", "n2")
	mount := t.TempDir()
	for _, name := range []string{"ca.crt", "tls.crt", "tls.key"} {
		testutil.Must(t, os.Symlink("..data/"+name, mount+"/"+name))
	}
	use := func(dir string) {
		t.Helper()
		testutil.Must(t, os.Symlink(dir, mount+"/..data_tmp"))
		testutil.Must(t, os.Rename(mount+"/..data_tmp", mount+"/..data"))
	}
	use(first + "/n1")
	var log bytes.Buffer
	s, err := Open(Files{Dir: mount, ClusterName: "c", Host: "n1"}, slog.New(slog.NewTextHandler(&log, nil)))
	testutil.Must(t, err)
	connects := func(dir string) bool {
		other := open(t, dir+"/n1", "c")
		return exchange(t, dialTLS(other.NodeTLS()), listenTLS(s.NodeTLS(), false)) == nil
	}
	trustBoth := func(dir string) string {
		node := t.TempDir()
		testutil.Must(t, os.CopyFS(node, os.DirFS(dir)))
		both := testutil.ReadFile(t, first+"/ca/ca.crt") + testutil.ReadFile(t, second+"/ca/ca.crt")
		testutil.Must(t, os.WriteFile(node+"/ca.crt", []byte(both), 0o600))
		return node
	}
	useWithoutWarning := func(t *testing.T, dir string) {
		t.Helper()
		use(dir)
		s.poll()
		s.poll()
		testutil.Equal(t, "warnings", strings.Join(s.Warnings(), "\n"), "")
	}

	t.Run("the node moves to a new CA in three steps", func(t *testing.T) {
		useWithoutWarning(t, trustBoth(first+"/n1"))
		useWithoutWarning(t, trustBoth(second+"/n1"))
		useWithoutWarning(t, second+"/n1")
		testutil.Equal(t, "a node of the old CA connects", connects(first), false)
		testutil.Equal(t, "a node of the new CA connects", connects(second), true)
	})
	for want, dir := range map[string]string{
		"ca.crt is missing":   t.TempDir(),
		"from a different CA": first + "/n1",
		"not valid for n1":    second + "/n2",
	} {
		t.Run("unusable files are reported once and ignored: "+want, func(t *testing.T) {
			log.Reset()
			use(dir)
			for range 4 {
				s.poll()
			}
			testutil.Equal(t, "warnings", len(s.Warnings()), 1)
			testutil.Contains(t, "the warning", fmt.Sprint(s.Warnings()), "old certificates stay in use", want)
			testutil.Equal(t, "warnings in the log", strings.Count(log.String(), "level=WARN"), 1)
			testutil.Equal(t, "a node still connects", connects(second), true)
		})
	}
	t.Run("a repair ends the warning", func(t *testing.T) { useWithoutWarning(t, second+"/n1") })
}

func TestExpiryIsAnnounced(t *testing.T) {
	type days struct{ life, left time.Duration }
	template := func(d days) *x509.Certificate {
		tmpl := newTemplate(fmt.Sprint(d), d.left*24*time.Hour)
		tmpl.NotBefore = tmpl.NotAfter.Add(-d.life * 24 * time.Hour)
		return tmpl
	}
	for _, c := range []struct {
		node, ca days
		about    string
	}{
		{days{730, 15}, days{3650, 999}, ""},
		{days{730, 13}, days{3650, 999}, "node"},
		{days{7, 7}, days{3650, 999}, ""},
		{days{7, 2}, days{3650, 999}, ""},
		{days{7, 1}, days{3650, 999}, "node"},
		{days{7, 7}, days{3650, 13}, "ca"},
	} {
		dir, ca, node := t.TempDir(), template(c.ca), template(c.node)
		ca.IsCA, ca.BasicConstraintsValid, node.DNSNames = true, true, []string{"node.c", "localhost"}
		testutil.Must(t, create(dir+"/ca", "ca", ca, nil))
		signer, err := tls.LoadX509KeyPair(dir+"/ca/ca.crt", dir+"/ca/ca.key")
		testutil.Must(t, err)
		testutil.Must(t, create(dir+"/n1", "tls", node, &signer))
		testutil.Must(t, os.WriteFile(dir+"/n1/ca.crt", []byte(testutil.ReadFile(t, dir+"/ca/ca.crt")), 0o600))
		s := open(t, dir+"/n1", "c")

		want := ""
		if due := map[string]*x509.Certificate{"node": node, "ca": ca}[c.about]; due != nil {
			want = dir + "/n1/tls.crt or its CA expires at " + formatTime(due.NotAfter) + "; replace it before then"
		}
		testutil.Equal(t, fmt.Sprint("the warnings for ", c), strings.Join(s.Warnings(), "")+s.Problem(), want)
		from := gauge(t, s, "rlstore_certificate_warning_timestamp_seconds")
		testutil.Equal(t, fmt.Sprint("the alert for ", c), from < float64(time.Now().Unix()), want != "")

		s.current.Load().node.expires = time.Now().Add(-time.Hour)
		testutil.Contains(t, "the problem after the expiry", s.Problem(), "expired at")
	}
}

func gauge(t *testing.T, s *Store, name string) float64 {
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(s)
	families, err := registry.Gather()
	testutil.Must(t, err)
	for _, f := range families {
		if f.GetName() == name {
			return f.Metric[0].Gauge.GetValue()
		}
	}
	t.Fatalf("there is no %s", name)
	return 0
}

// By default, cert-manager writes an RSA key in PKCS#1, and leaves out the extended key usage.
func TestCertificatesFromCertManagerWork(t *testing.T) {
	dir, node := newCA(t, "c"), t.TempDir()
	ca, err := tls.LoadX509KeyPair(dir+"/ca/ca.crt", dir+"/ca/ca.key")
	testutil.Must(t, err)
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	testutil.Must(t, err)
	tmpl := newTemplate("", time.Hour)
	tmpl.DNSNames, tmpl.KeyUsage = []string{"node.c"}, x509.KeyUsageDigitalSignature|x509.KeyUsageKeyEncipherment
	cert, err := x509.CreateCertificate(rand.Reader, tmpl, ca.Leaf, key.Public(), ca.PrivateKey)
	testutil.Must(t, err)
	testutil.Must(t, writePEM(node+"/tls.crt", 0o644, "CERTIFICATE", cert))
	testutil.Must(t, writePEM(node+"/tls.key", 0o600, "RSA PRIVATE KEY", x509.MarshalPKCS1PrivateKey(key)))
	testutil.Must(t, writePEM(node+"/ca.crt", 0o644, "CERTIFICATE", ca.Certificate[0]))
	s := open(t, node, "c")
	testutil.Must(t, exchange(t, dialTLS(s.NodeTLS()), listenTLS(s.NodeTLS(), false)))
}

func TestPEMFilesMayHaveAByteOrderMarkAndCommentsInAnyEncoding(t *testing.T) {
	for name, save := range map[string]func(string) string{
		"UTF-8":   func(text string) string { return "\ufeff" + text },
		"UTF-16":  testutil.UTF16,
		"Latin-1": func(text string) string { return "# B\xfcro\n" + text },
	} {
		t.Run(name, func(t *testing.T) {
			node := newCA(t, "c", "n") + "/n"
			for _, file := range []string{node + "/ca.crt", node + "/tls.crt", node + "/tls.key"} {
				testutil.Must(t, os.WriteFile(file, []byte(save(testutil.ReadFile(t, file))), 0o600))
			}
			s := open(t, node, "c")
			testutil.Must(t, exchange(t, dialTLS(s.NodeTLS()), listenTLS(s.NodeTLS(), false)))
			_, err := LoadPool(node + "/ca.crt")
			testutil.Must(t, err)
			testutil.Must(t, UseClientCertificate(new(tls.Config), node+"/tls.crt", node+"/tls.key"))
		})
	}
}

func TestUnusableFilesAreExplained(t *testing.T) {
	dir, other := newCA(t, "c", "n1", "n2"), newCA(t, "c")
	for name, c := range map[string]struct {
		file, from string
		want       string
	}{
		"the key of another node": {"tls.key", dir + "/n2/tls.key", "private key does not match"},
		"another CA":              {"ca.crt", other + "/ca/ca.crt", "a CA in"},
		"no CA":                   {"ca.crt", dir + "/n1/tls.key", "no certificate in PEM format"},
	} {
		node := t.TempDir()
		testutil.Must(t, os.CopyFS(node, os.DirFS(dir+"/n1")))
		testutil.Must(t, os.WriteFile(node+"/"+c.file, []byte(testutil.ReadFile(t, c.from)), 0o600))
		_, err := Open(Files{Dir: node, ClusterName: "c"}, nil)
		testutil.Contains(t, name, fmt.Sprint(err), c.want)
	}
	_, err := Open(Files{Dir: dir + "/n1", ClusterName: "other"}, nil)
	if err == nil || !strings.Contains(err.Error(), "DNS name node.other") {
		t.Errorf("another cluster name: %v", err)
	}
}

// It is easy to name the directory of all nodes, instead of one node's.
func TestADirectoryWithoutCertificatesIsExplainedInOneSentence(t *testing.T) {
	dir := newCA(t, "c", "n1")
	_, err := Open(Files{Dir: dir, ClusterName: "c"}, nil)
	testutil.Equal(t, "the error", fmt.Sprint(err),
		dir+"/ca.crt is missing; --certs-dir must be the directory of one node, with ca.crt, tls.crt and tls.key")
}

func TestAWildcardForACompanysDomainAdmitsNoNode(t *testing.T) {
	const cluster = "limits.corp.example"
	testutil.Must(t, CheckClusterName(cluster))
	testutil.Contains(t, "an empty label", fmt.Sprint(CheckClusterName("limits..example")), "cannot be part of a DNS name")
	dir := newCA(t, cluster, "n1")
	testutil.Must(t, CreateNode(dir, "web", "other", []string{"*." + cluster}))
	node, web := open(t, dir+"/n1", cluster), open(t, dir+"/web", "other").NodeTLS()
	testutil.Must(t, exchange(t, dialTLS(node.NodeTLS()), listenTLS(node.NodeTLS(), false)))
	web.VerifyConnection = nil // it would talk to anyone
	if exchange(t, dialTLS(web), listenTLS(node.NodeTLS(), false)) == nil {
		t.Error("a web server was admitted")
	}
	_, err := Open(Files{Dir: dir + "/web", ClusterName: cluster}, nil)
	testutil.Contains(t, "its own start", fmt.Sprint(err), "only a wildcard", "node."+cluster)
}

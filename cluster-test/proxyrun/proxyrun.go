// Package proxyrun runs nginx, Caddy, Traefik or HAProxy with the files in deploy/proxies, for tests and benchmarks. It
// substitutes the addresses and paths in those files, along with any other text that the caller specifies.
package proxyrun

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/cluster-test/process"
)

// Config describes one proxy.
type Config struct {
	Program string   // nginx, caddy, traefik or haproxy
	Shipped string   // the path of deploy/proxies
	Dir     string   // an empty directory for the proxy's files
	Listen  string   // a loopback address
	App     string   // the application's address
	Nodes   []string // the addresses of three nodes, or the address of one edge
	CA      string   // a path; empty if the nodes have no certificates
	Token   string
	Policy  string // replaces "site,web"

	Edits []string // pairs of old and new text, applied first; each old text must occur in some file
	Env   []string
	Args  []string // more arguments for the program
}

var arguments = map[string][]string{
	// Without a master process, no worker outlives the caller.
	"nginx":   {"-p", ".", "-c", "nginx.conf", "-g", "daemon off; master_process off; pid pid;"},
	"caddy":   {"run", "--config", "Caddyfile"},
	"traefik": {"--configfile=traefik.yaml"},
	"haproxy": {"-db", "-f", "haproxy.cfg", "-f", "rlstore.cfg"},
}

// withoutTLS has the edits for a cluster without certificates.
var withoutTLS = map[string][]string{
	"caddy":   {"tls_trusted_ca_certs /etc/rlstore/ca.crt", "", "tls_server_name node.rlstore", "", "tls_timeout 1s", ""},
	"haproxy": {"setenv RLSTORE_TLS_CA /etc/rlstore/ca.crt", ""},
}

// nginxPaths replaces the system directories that are compiled into nginx.
const nginxPaths = `access_log off; client_body_temp_path body; proxy_temp_path proxy;
fastcgi_temp_path fastcgi; uwsgi_temp_path uwsgi; scgi_temp_path scgi;`

// Start writes the files and starts the proxy, whose output goes to the file "log" in c.Dir.
func (c Config) Start() (*process.Process, error) {
	if err := c.writeFiles(); err != nil {
		return nil, err
	}
	scheme := "https://"
	if c.CA == "" {
		scheme = "http://"
	}
	cmd := exec.Command(c.Program, slices.Concat(arguments[c.Program], c.Args)...)
	cmd.Dir = c.Dir
	cmd.Env = append([]string{"HOME=" + c.Dir, "RLSTORE_ENDPOINTS=" + scheme + strings.Join(c.Nodes, ","+scheme)}, c.Env...)
	if c.Token != "" {
		cmd.Env = append(cmd.Env, "RLSTORE_TOKEN="+c.Token)
	}
	if c.CA != "" {
		cmd.Env = append(cmd.Env, "RLSTORE_TLS_CA="+c.CA)
	}
	return process.Start(cmd, filepath.Join(c.Dir, "log"))
}

func (c Config) writeFiles() error {
	files, err := readAll(os.DirFS(filepath.Join(c.Shipped, c.Program)))
	if err != nil {
		return err
	}
	edits := c.Edits
	if c.CA == "" {
		edits = slices.Concat(edits, withoutTLS[c.Program])
	}
	all := strings.Join(slices.Collect(maps.Values(files)), "\n")
	for pair := range slices.Chunk(edits, 2) {
		if !strings.Contains(all, pair[0]) {
			return fmt.Errorf("no file of %s contains %q", c.Program, pair[0])
		}
	}
	edit, localize := strings.NewReplacer(edits...), c.localizer()
	for name, text := range files {
		if c.Program == "traefik" && name != "traefik.yaml" {
			name = "dynamic/" + name
		}
		path := filepath.Join(c.Dir, name)
		text = localize.Replace(edit.Replace(text))
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
			return err
		}
	}
	return nil
}

func (c Config) localizer() *strings.Replacer {
	_, port, _ := net.SplitHostPort(c.Listen)
	node := func(i int) string { return c.Nodes[i%len(c.Nodes)] }
	return strings.NewReplacer(
		"rlstore-1:8101", node(0), "rlstore-2:8101", node(1), "rlstore-3:8101", node(2),
		"127.0.0.1:3000", c.App,
		"127.0.0.1:8090", process.FreeAddr(),
		"abns@rlstore", "abns@rlstore-"+port,
		":8080 {", ":"+port+" {\n\tbind 127.0.0.1",
		":8080", c.Listen,
		"listen 8080", "listen "+c.Listen,
		"site,web", c.Policy,
		"# Caddyfile\n{", "{\n\tadmin off",
		"/etc/rlstore/ca.crt", c.CA,
		"/etc/traefik", c.Dir,
		"/usr/share/rlstore/proxies/"+c.Program, c.Dir,
		"\nhttp {", "\nhttp {"+nginxPaths,
	)
}

func readAll(dir fs.FS) (map[string]string, error) {
	files := map[string]string{}
	err := fs.WalkDir(dir, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		text, err := fs.ReadFile(dir, name)
		files[name] = string(text)
		return err
	})
	return files, err
}

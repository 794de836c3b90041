//go:build check

package proxies

import (
	"cmp"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/cluster-test/proxyrun"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

const (
	shipped = "../../deploy/proxies"
	manual  = proxyrun.Manual("../../docs")
)

// program is a proxy, with its column of the page's table.
type program struct {
	name  string
	edits []string // pairs of old and new text, for the shipped files
	env   []string
	args  []string
	list  string // policies that replace the proxy's own
	edge  string // the address of an edge that replaces the nodes

	headersIfAllowed bool
	badToken         int // the end user's status
	unknownPolicy    int
}

var programs = []program{
	{name: "caddy", headersIfAllowed: true, badToken: 503, unknownPolicy: 503},
	{name: "traefik", badToken: 401, unknownPolicy: 404},
	{name: "haproxy", headersIfAllowed: true, badToken: 503, unknownPolicy: 503},
}

// programNamed returns one of the programs, and skips the test if it isn't installed.
func programNamed(t *testing.T, name string) program {
	testutil.NeedProgram(t, name)
	return programs[slices.IndexFunc(programs, func(p program) bool { return p.name == name })]
}

// pageFile returns the code block whose first line is a comment with the file's name.
func pageFile(t *testing.T, name string) string {
	t.Helper()
	block, err := manual.Block(name)
	testutil.Must(t, err)
	return block
}

// proxy is a running program.
type proxy struct {
	program
	id   string // the name of its access token
	addr string
	dir  string
	proc *process.Process
}

func (p *proxy) policy() string { return "shop/" + p.id }

// startProxy runs a program with the shipped files, and waits until it reaches rlstore. Its access token is
// limited to namespaces, if there are any.
func startProxy(t *testing.T, c *cluster, prog program, namespaces ...string) *proxy {
	p := &proxy{program: prog, addr: process.FreeAddr(), dir: t.TempDir()}
	_, port, _ := strings.Cut(p.addr, ":")
	p.id = p.name + "-" + port
	c.putPolicy(t, p.policy())
	token := c.createToken(t, p.id, namespaces)
	app := httptest.NewServer(newApp())
	t.Cleanup(app.Close)

	config := proxyrun.Config{
		Program: p.name, Shipped: shipped, Dir: p.dir, Listen: p.addr, App: app.Listener.Addr().String(),
		Nodes: c.addrs, CA: c.certs + "/ca/ca.crt", Token: token, Policy: cmp.Or(p.list, p.policy()),
		Edits: p.edits, Env: p.env, Args: p.args,
	}
	if p.edge != "" {
		config.Nodes, config.CA, config.Token = []string{p.edge}, "", ""
	}
	testutil.Must(t, os.WriteFile(filepath.Join(p.dir, "index.html"), []byte("a static file"), 0o600))
	running, err := config.Start()
	testutil.Must(t, err)
	p.proc = running
	t.Cleanup(func() {
		running.Kill()
		if log := testutil.ReadFile(t, p.dir+"/log"); t.Failed() {
			t.Logf("the log of %s starts with:\n%.3000s", p.name, log)
		}
	})
	testutil.Eventually(t, p.name+" reaches rlstore", func() bool {
		res := newUser(p).Send(request{})
		return res.Admitted() || res.Status == http.StatusForbidden || !running.Running()
	})
	if !running.Running() {
		t.Fatalf("%s has ended: %v", p.name, running.Err())
	}
	return p
}

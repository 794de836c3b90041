package servecmd

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/edge"
)

func newTestEdge(env map[string]string) (*cli.App, *cobra.Command) {
	a := &cli.App{Stderr: io.Discard, LookupEnv: func(name string) (string, bool) { return env[name], true }}
	root := &cobra.Command{}
	cmd := NewEdge(a)
	root.AddCommand(cmd)
	a.Install(root)
	return a, cmd
}

// loadedEdge returns the flags of an edge that has read its settings.
func loadedEdge(t *testing.T, file string, env map[string]string, args ...string) *pflag.FlagSet {
	t.Helper()
	path := filepath.Join(t.TempDir(), "edge.yaml")
	testutil.Must(t, os.WriteFile(path, []byte(file), 0o600))
	a, cmd := newTestEdge(env)
	testutil.Must(t, cmd.ParseFlags(append(args, "--config", path)))
	_, err := loadEdgeFlags(a, cmd, &edge.Config{})
	testutil.Must(t, err)
	testutil.Must(t, cmd.Root().PersistentPreRunE(cmd, nil))
	return cmd.Flags()
}

func wantList(t *testing.T, flags *pflag.FlagSet, name string, want ...string) {
	t.Helper()
	if got := flags.Lookup(name).Value.(pflag.SliceValue).GetSlice(); !slices.Equal(got, want) {
		t.Errorf("--%s is %q, want %q", name, got, want)
	}
}

func TestAnEdgesFileSetsItsOwnAndTheGlobalFlags(t *testing.T) {
	flags := loadedEdge(t, `
endpoints: [10.0.0.1:8101, 10.0.0.2:8101]
tls-ca: ca.crt
timeout: 300 ms
only-endpoints: yes
fail-open: site,web
proxy-route:
  - POST /users/{id}/export=export
  - /search=search,web
`, nil)
	wantList(t, flags, "endpoints", "https://10.0.0.1:8101", "https://10.0.0.2:8101")
	wantList(t, flags, "fail-open", "site", "web")
	wantList(t, flags, "proxy-route", "POST /users/{id}/export=export", "/search=search,web")
	timeout, _ := flags.GetDuration("timeout")
	testutil.Equal(t, "the timeout", timeout, 300*time.Millisecond)
	testutil.Equal(t, "whether the timeout counts as set", flags.Changed("timeout"), true)
	testutil.Equal(t, "--only-endpoints", flags.Lookup("only-endpoints").Value.String(), "true")

	wantList(t, loadedEdge(t, "proxy-route: POST /search=search,web", nil), "proxy-route", "POST /search=search,web")
}

func TestAnEdgesFlagsAndVariablesReplaceWhatItsFileSets(t *testing.T) {
	const file = "endpoints: [file:1]\nfail-open: [file]\nproxy-trust: [10.0.0.1]\ntoken-file: token\n"
	env := map[string]string{
		"RLSTORE_ENDPOINTS": "env:1", "RLSTORE_FAIL_OPEN": "env", "RLSTORE_PROXY_TRUST": "10.0.0.2",
		"RLSTORE_TOKEN": "rls_secret",
	}
	flags := loadedEdge(t, file, env, "--proxy-trust", "10.0.0.3")
	wantList(t, flags, "endpoints", "http://env:1")
	wantList(t, flags, "fail-open", "env")
	wantList(t, flags, "proxy-trust", "10.0.0.3")
	testutil.Equal(t, "--token-file", flags.Lookup("token-file").Value.String(), "")
}

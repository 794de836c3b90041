package cli

import (
	"crypto/tls"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/security/access"
	"github.com/rlstore/rlstore/internal/security/certs"
	"github.com/rlstore/rlstore/internal/text/human"
	"github.com/rlstore/rlstore/internal/text/textfile"
	"github.com/rlstore/rlstore/internal/util/pipe"
	"github.com/rlstore/rlstore/server/config"
)

// DefaultEndpoint is where a node with default settings listens.
const DefaultEndpoint = "http://127.0.0.1:8101"

// AddressFileVariable names a file in which a node or an edge notes its HTTP address. The container image sets it.
const AddressFileVariable = "RLSTORE_ADDRESS_FILE"

// globals are the flags that all commands share.
type globals struct {
	Endpoints  []string
	Timeout    time.Duration
	output     string
	token      string // from RLSTORE_TOKEN, because others can see flags in the process list
	tokenFile  string
	plainToken bool
	tlsCA      string
	tlsCert    string
	tlsKey     string

	// A command may create several clients, but a file may be a pipe. So each is read once.
	tlsFiles   func() (*tls.Config, error)
	firstToken func() (string, error)
}

func (g *globals) register(flags *pflag.FlagSet) {
	g.tlsFiles = sync.OnceValues(g.readTLS)
	g.firstToken = sync.OnceValues(g.readToken)
	flags.StringSliceVar(&g.Endpoints, "endpoints", []string{DefaultEndpoint},
		"comma-separated base `URLs` of nodes; one is enough to find the others")
	flags.DurationVar(&g.Timeout, "timeout", 5*time.Second, "give up after this `duration`")
	flags.StringVarP(&g.output, "output", "o", "table", "output `format`: table or json")
	flags.StringVar(&g.tokenFile, "token-file", "", "`file` with an access token (default: the token in RLSTORE_TOKEN)")
	flags.BoolVar(&g.plainToken, "plain-token", false,
		"also send the token without TLS; use only if something else encrypts the connections")
	flags.StringVar(&g.tlsCA, "tls-ca", "", "PEM `file` with the CAs to trust for https endpoints")
	flags.StringVar(&g.tlsCert, "tls-cert", "", "PEM `file` with a client certificate")
	flags.StringVar(&g.tlsKey, "tls-key", "", "PEM `file` containing the key for --tls-cert")
}

// load fills in flags from the environment, and checks all of them.
func (g *globals) load(cmd *cobra.Command, lookup func(string) (string, bool)) error {
	var envErr error
	cmd.Root().PersistentFlags().VisitAll(func(f *pflag.Flag) {
		name := config.EnvName(f.Name)
		if v, _ := lookup(name); v != "" && !f.Changed && envErr == nil {
			if err := f.Value.Set(v); err != nil {
				envErr = invalidValue(name, v, f, err)
			}
		}
	})
	g.token, _ = lookup("RLSTORE_TOKEN")
	scheme := "http://"
	if g.tlsCA != "" || g.tlsCert != "" {
		scheme = "https://"
	}
	for i, e := range g.Endpoints {
		g.Endpoints[i] = strings.TrimSpace(e)
		if !strings.Contains(e, "://") {
			g.Endpoints[i] = scheme + g.Endpoints[i]
		}
	}
	g.output, _ = human.Choice(g.output, "table", "json", "yaml", "csv")
	validOutput := g.output == "table" || g.WantsJSON() || g.output == "yaml" && has(cmd, PrintsYAML) ||
		g.WantsCSV() && has(cmd, PrintsCSV)
	switch {
	case envErr != nil:
		return envErr
	case !validOutput && has(cmd, PrintsCSV):
		return Usagef("invalid --output %q; use table, json or csv", g.output)
	case !validOutput:
		return Usagef("invalid --output %q; use table or json", g.output)
	case g.Timeout <= 0:
		return Usagef("invalid --timeout %s; it must be above 0", g.Timeout)
	case g.token != "" && g.tokenFile != "" && !cmd.Root().PersistentFlags().Changed("token-file"):
		return Usagef("RLSTORE_TOKEN and RLSTORE_TOKEN_FILE are both set; unset one of them, or use --token-file")
	case (g.tlsCert == "") != (g.tlsKey == ""):
		return Usagef("--tls-cert and --tls-key must be used together")
	}
	return nil
}

// HasToken reports whether the user has provided an access token.
func (g *globals) HasToken() bool { return g.token != "" || g.tokenFile != "" }

// WantsJSON reports whether results are printed as JSON.
func (g *globals) WantsJSON() bool { return g.output == "json" }

// WantsCSV reports whether results are printed as CSV. See [PrintsCSV].
func (g *globals) WantsCSV() bool { return g.output == "csv" }

// NewClient returns a client for these nodes. The extra options override those of the global flags.
func (g *globals) NewClient(nodes []string, extra ...client.Option) (*client.Client, error) {
	token, err := g.firstToken()
	if err != nil {
		return nil, InvalidUsage(err)
	}
	opts := []client.Option{client.WithTimeout(g.Timeout), client.WithToken(token)}
	if g.plainToken {
		opts = append(opts, client.WithPlainToken())
	}
	conf, err := g.TLSConfig()
	if err != nil {
		return nil, InvalidUsage(err)
	}
	if g.tlsCA != "" || g.tlsCert != "" {
		opts = append(opts, client.WithTLS(conf))
	}
	c, err := client.New(nodes, append(opts, extra...)...)
	if err == nil && g.tlsCA != "" {
		adapter.RemoteOf(c).UseCAs(certs.ReloadingPool(g.tlsCA, conf.RootCAs))
	}
	if err == nil && g.tokenFile != "" && !pipe.Is(g.tokenFile) {
		adapter.RemoteOf(c).ReloadTokenWith(g.readToken)
	}
	return c, InvalidUsage(err)
}

// readToken is used instead of [client.WithTokenFile], which can't decode UTF-16.
func (g *globals) readToken() (string, error) {
	if g.tokenFile == "" {
		return g.token, nil
	}
	return access.ReadClientToken(g.tokenFile, textfile.Decode)
}

// TLSConfig returns the certificates that the global flags name. RootCAs is nil without --tls-ca.
func (g *globals) TLSConfig() (*tls.Config, error) {
	conf, err := g.tlsFiles()
	return conf.Clone(), err
}

func (g *globals) readTLS() (*tls.Config, error) {
	conf := &tls.Config{MinVersion: tls.VersionTLS12}
	if g.tlsCA != "" {
		pool, err := certs.LoadPool(g.tlsCA)
		if err != nil {
			return nil, fmt.Errorf("--tls-ca: %w", err)
		}
		conf.RootCAs = pool
	}
	if g.tlsCert != "" {
		if err := certs.UseClientCertificate(conf, g.tlsCert, g.tlsKey); err != nil {
			return nil, fmt.Errorf("--tls-cert and --tls-key: %w", err)
		}
	}
	return conf, nil
}

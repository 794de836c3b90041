package clustercmd

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/util/bounded"
	"github.com/rlstore/rlstore/internal/util/clientip"
	"github.com/rlstore/rlstore/internal/util/connerr"
)

func newHealth(a *cli.App) *cobra.Command {
	var own, outageOK bool
	cmd := &cobra.Command{
		Use:   "health",
		Short: "Check whether a single node is ready, for example in a container's health check",
		Long: `Print the readiness checks (GET /readyz) of the node at --endpoints. The exit code is 0 if the
node is ready, and 1 if not. To check the whole cluster, run 'rlstore status'.

This also works if the node only serves HTTPS. On the same machine, you don't need --tls-ca.`,
		Example: `  rlstore node health --endpoints http://127.0.0.1:8102`,
		RunE: func(cmd *cobra.Command, args []string) error {
			own = own && useOwnAddress(a)
			if len(args) > 0 || len(a.Endpoints) != 1 {
				return cli.Usagef("choose a single node by its address, such as --endpoints 127.0.0.1:8102")
			}
			if a.WantsJSON() {
				a.WarnIfSet(cmd, "here, because the checks are plain text", "output")
			}
			probe := "/readyz?verbose"
			if outageOK {
				probe += "&outage=ok"
			}
			return runHealth(a, probe, own)
		},
	}
	cmd.Flags().BoolVar(&own, "own", false, "in the container image, check the container's own node or edge")
	cmd.Flags().BoolVar(&outageOK, "outage-ok", false, "also pass during an outage, like /readyz?outage=ok")
	return cmd
}

// useOwnAddress replaces --endpoints with the address that this container's process has noted, if there is one. In an
// edge, RLSTORE_ENDPOINTS names the cluster.
func useOwnAddress(a *cli.App) bool {
	text, _ := bounded.ReadFile(a.Getenv(cli.AddressFileVariable))
	host, port, err := net.SplitHostPort(string(text))
	if err != nil {
		return false
	}
	if host == "" || net.ParseIP(host).IsUnspecified() {
		host = "127.0.0.1"
	}
	a.Endpoints = []string{"http://" + net.JoinHostPort(host, port)}
	return true
}

// runHealth doesn't use package client, because that would retry until --timeout.
func runHealth(a *cli.App, probe string, isOwn bool) error {
	endpoint, err := url.Parse(strings.TrimSuffix(a.Endpoints[0], "/"))
	if err != nil {
		return cli.InvalidUsage(err)
	}
	tlsConfig, err := a.TLSConfig()
	if err != nil {
		return cli.InvalidUsage(err)
	}
	// The request carries no secrets, and loopback traffic can't be intercepted. An edge's CA is that of its cluster.
	tlsConfig.InsecureSkipVerify = isOwn || tlsConfig.RootCAs == nil && clientip.IsLoopback(endpoint.Hostname())
	transport := &http.Transport{TLSClientConfig: tlsConfig, DisableKeepAlives: true}
	c := http.Client{Timeout: a.Timeout, Transport: transport}
	resp, err := c.Get(endpoint.String() + probe)
	if err == nil && resp.StatusCode == http.StatusBadRequest && endpoint.Scheme == "http" {
		resp.Body.Close() // the node only speaks HTTPS
		endpoint.Scheme = "https"
		resp, err = c.Get(endpoint.String() + probe)
	}
	if err != nil {
		return errors.Join(connerr.Classify(endpoint, err), a.LocalNodeAdvice())
	}
	defer resp.Body.Close()
	if _, err := io.Copy(a.Stdout, resp.Body); err != nil {
		return err
	}
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("the node at %s is not ready", a.Endpoints[0])
	}
	return nil
}

package main

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"

	"github.com/spf13/cobra"
)

func newNodeHealth(a *app) *cobra.Command {
	return &cobra.Command{
		Use:   "health",
		Short: "Check whether a single node is ready, for example in a container's health check",
		Long: `Print the readiness checks (GET /readyz) of the node at --endpoints. The exit code is 0 if the
node is ready, and 1 if not. To check the whole cluster, run 'rlstore status'.

This also works if the node only speaks HTTPS. On the same machine, you don't need --tls-ca.`,
		Example: `  rlstore node health --endpoints http://127.0.0.1:8102`,
		Args:    argsBetween(0, 0),
		RunE: func(*cobra.Command, []string) error {
			if len(a.endpoints) != 1 {
				return usagef("--endpoints has %d addresses; specify only the node you want to check", len(a.endpoints))
			}
			return runNodeHealth(a)
		},
	}
}

// runNodeHealth doesn't use package client, because that would retry until --timeout.
func runNodeHealth(a *app) error {
	endpoint, err := url.Parse(strings.TrimSuffix(a.endpoints[0], "/"))
	if err != nil {
		return &usageError{err}
	}
	tlsConfig, err := a.tlsConfig()
	if err != nil {
		return &usageError{err}
	}
	// The request carries no secrets, and loopback traffic can't be intercepted.
	host := endpoint.Hostname()
	tlsConfig.InsecureSkipVerify = a.tlsCA == "" && (host == "localhost" || net.ParseIP(host).IsLoopback())
	c := http.Client{Timeout: a.timeout, Transport: &http.Transport{TLSClientConfig: tlsConfig, DisableKeepAlives: true}}
	resp, err := c.Get(endpoint.String() + "/readyz?verbose")
	if err == nil && resp.StatusCode == http.StatusBadRequest && endpoint.Scheme == "http" {
		resp.Body.Close() // the node only speaks HTTPS
		endpoint.Scheme = "https"
		resp, err = c.Get(endpoint.String() + "/readyz?verbose")
	}
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if _, err := io.Copy(a.stdout, resp.Body); err != nil {
		return err
	}
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("the node at %s is not ready", a.endpoints[0])
	}
	return nil
}

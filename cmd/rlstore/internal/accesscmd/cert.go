package accesscmd

import (
	"io"
	"net"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/security/certs"
)

// NewCert returns the cert commands.
func NewCert(a *cli.App) *cobra.Command {
	return cli.NewGroup("cert", "Create certificates for a cluster", newCertCA(a), newCertNode(a))
}

func newCertCA(a *cli.App) *cobra.Command {
	var dir string
	cmd := &cobra.Command{
		Use:   "ca",
		Short: "Create a certificate authority (CA)",
		Long: `Create a CA for a cluster's certificates in the ca directory. It is valid for ten years.

Nodes and clients only need ca.crt. Anyone who has ca.key can add nodes, so keep it off the nodes.`,
		Example:     `  rlstore cert ca`,
		Annotations: cli.Traits(cli.Offline),
		Args:        cli.ArgsBetween(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			warnAboutTLSFlags(a, cmd)
			if err := certs.CreateCA(dir); err != nil {
				return err
			}
			return printCreated(a, filepath.Join(dir, "ca"))
		},
	}
	registerCertDir(cmd, &dir)
	return cmd
}

func newCertNode(a *cli.App) *cobra.Command {
	var dir, cluster string
	var hosts []string
	cmd := &cobra.Command{
		Use:   "node NAME",
		Short: "Create a node's certificate",
		Long: `Create a node's certificate in a directory with the node's name. Copy the directory to the node,
and pass it to 'rlstore serve' with --certs-dir.

The certificate is valid for two years. To renew it, move the directory aside, run this command again,
and replace the files on the node. A running node picks them up within 10 s.`,
		Example: `  rlstore cert ca
  rlstore cert node n1 --host 10.0.0.1 --host n1.example.com`,
		Annotations: cli.Traits(cli.Offline),
		Args:        cli.ArgsBetween(1, 1),
		PreRunE:     cli.CheckNodeArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			warnAboutTLSFlags(a, cmd)
			name := args[0]
			if name == "ca" || strings.Trim(name, ".") == "" {
				return cli.Usagef("a node's directory can't be named %q", name)
			}
			if len(hosts) == 0 {
				return cli.Usagef("missing --host; use the name or IP address at which clients reach the node")
			}
			for _, h := range hosts {
				if net.ParseIP(h) == nil && !hostName.MatchString(h) {
					return cli.Usagef("invalid --host %q; use a name or an IP address, without a port", h)
				}
			}
			if err := certs.CheckOwnClusterName(cluster); err != nil {
				return cli.Usagef("invalid --cluster-name: %w", err)
			}
			if err := certs.CreateNode(dir, name, cluster, hosts); err != nil {
				return err
			}
			return printCreated(a, filepath.Join(dir, name))
		},
	}
	registerCertDir(cmd, &dir)
	cmd.Flags().StringSliceVar(&hosts, "host", nil,
		"`name` or IP address at which clients reach the node; can be repeated")
	cmd.Flags().StringVar(&cluster, "cluster-name", "rlstore", "the same `name` as for 'rlstore serve'")
	return cmd
}

// warnAboutTLSFlags covers the global flags that look as if they chose the files.
func warnAboutTLSFlags(a *cli.App, cmd *cobra.Command) {
	a.WarnIfSet(cmd, "here; the files are in --dir", "tls-ca", "tls-cert", "tls-key")
}

// hostName matches the DNS names that a certificate can have, including wildcards.
var hostName = regexp.MustCompile(`^[\w.*-]+$`)

func registerCertDir(cmd *cobra.Command, dir *string) {
	cmd.Flags().StringVar(dir, "dir", "certs", "`directory` for the CA and all node certificates")
}

// printCreated prints the directory that a command has created.
func printCreated(a *cli.App, dir string) error {
	return a.Print(map[string]any{"dir": dir}, func(w io.Writer) { cli.WriteRow(w, "created "+dir) })
}

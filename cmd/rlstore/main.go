// Command rlstore runs a node of the replicated rate limiter, and is also the CLI for using and managing a cluster.
//
// This package only assembles the command tree. The commands are defined in the internal/*cmd packages, and their
// shared code is in internal/cli. Most are tested by the transcripts in testdata/script, and the rest by the
// documentation tests and cluster-test.
package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/cmd/rlstore/internal/accesscmd"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/backupcmd"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/bucketcmd"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/clustercmd"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/creditcmd"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/monitorcmd"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/policycmd"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/servecmd"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/simulatecmd"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/usagecmd"
	"github.com/rlstore/rlstore/server"
)

func main() {
	cache, _ := os.UserCacheDir() // "" if there is none
	a := &cli.App{Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr, LookupEnv: os.LookupEnv, CacheDir: cache}
	args := os.Args[1:]
	if filepath.Base(os.Args[0]) == "ratelimit" { // manifests for envoyproxy/ratelimit run /bin/ratelimit
		args = append([]string{"ratelimit"}, args...)
	}
	os.Exit(a.Run(newRoot(a), args))
}

func newRoot(a *cli.App) *cobra.Command {
	var version bool
	root := &cobra.Command{
		Use:   "rlstore",
		Short: "A replicated store for rate limits",
		Long: `rlstore keeps exact rate limits that many servers share. It stores each count on several nodes, so
none is lost if a machine fails.

To try it, run 'rlstore dev'.

Exit codes: 0 done or allowed, 10 denied, 11 unavailable (nothing was applied), 12 outcome
unknown, 2 invalid usage, 1 any other error. Results go to stdout, and messages to stderr. The
global flags can also be set in the environment, such as RLSTORE_ENDPOINTS for --endpoints.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if version {
				return runVersion(a)
			}
			return cmd.Help()
		},
	}
	root.Flags().BoolVar(&version, "version", false, "print the version")
	section := func(title string, commands ...*cobra.Command) {
		root.AddGroup(&cobra.Group{ID: title, Title: title})
		for _, c := range commands {
			c.GroupID = title
		}
		root.AddCommand(commands...)
	}
	section("Run nodes:",
		servecmd.NewDev(a), servecmd.NewServe(a), servecmd.NewEdge(a), servecmd.NewRatelimit(a), servecmd.NewConfig(a))
	section("Use limits:",
		bucketcmd.NewTake(a), bucketcmd.NewPeek(a), bucketcmd.NewExplain(a),
		bucketcmd.NewRefund(a), bucketcmd.NewReset(a), bucketcmd.NewPause(a), bucketcmd.NewUnblock(a),
		policycmd.New(a), usagecmd.New(a), creditcmd.New(a), simulatecmd.New(a))
	section("See what is happening:",
		clustercmd.NewStatus(a), monitorcmd.NewTop(a), monitorcmd.NewDenials(a),
		monitorcmd.NewWatch(a), monitorcmd.NewBench(a))
	section("Manage a cluster:",
		clustercmd.NewCluster(a), clustercmd.NewNode(a), backupcmd.NewSnapshot(a), backupcmd.NewRecover(a))
	section("Control access:", accesscmd.NewToken(a), accesscmd.NewAuth(a), accesscmd.NewCert(a))
	root.AddCommand(newVersion(a), servecmd.NewAwaitStart(a))
	a.Install(root)
	return root
}

func newVersion(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:         "version",
		Short:       "Print the version",
		Example:     `  rlstore version`,
		Annotations: cli.Traits(cli.Offline),
		Args:        cli.ArgsBetween(0, 0),
		RunE:        func(*cobra.Command, []string) error { return runVersion(a) },
	}
}

func runVersion(a *cli.App) error {
	v := server.Version()
	return a.Print(v, func(w io.Writer) {
		fmt.Fprintf(w, "rlstore %s, %s", v.Version, v.GoVersion)
		if v.Revision != "" {
			fmt.Fprintf(w, ", revision %s", v.Revision)
		}
		fmt.Fprintln(w)
	})
}

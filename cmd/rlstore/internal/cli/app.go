// Package cli contains the code that all commands share: the global flags, the connection to a cluster, output,
// confirmations, error messages and exit codes.
//
// A command is a function that takes the [App] and returns a cobra command. It checks its arguments in PreRunE,
// gets a client from [App.WithClient], and prints its result with [App.Print]. It returns errors instead of
// printing them.
package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/util/safetext"
)

// App is one run of the program.
type App struct {
	globals

	Stdin     io.Reader
	Stdout    io.Writer // for results; it can carry data, so only [App.Print] and [WriteTable] escape text
	Stderr    io.Writer // for everything else; escapes text after [App.Install]
	LookupEnv func(string) (string, bool)
	CacheDir  string // if empty, addresses are not cached

	client      *client.Client // set by Connect
	keyIsHashed bool           // see [App.AcceptSecret]
	bareSecret  *bareSecret    // nil unless that key lacks a scheme
	keyIsExact  bool           // see [App.AcceptAddress]
}

// Install adds the global flags, help, completion and usage errors to a complete tree of commands.
func (a *App) Install(root *cobra.Command) {
	a.Stderr = safetext.Writer{To: a.Stderr}
	root.SetIn(a.Stdin)
	root.SetOut(a.Stdout)
	root.SetErr(a.Stderr)
	a.globals.register(root.PersistentFlags())
	wrapFlags(root)
	root.PersistentPreRunE = func(cmd *cobra.Command, _ []string) error {
		a.warnAboutTypos(root)
		if err := rejectEmptyFlags(cmd); err != nil {
			return err
		}
		return a.globals.load(cmd, a.LookupEnv)
	}
	root.SilenceErrors, root.SilenceUsage = true, true // Run prints errors
	root.Args = noSuchCommand
	root.SetFlagErrorFunc(flagError)
	root.SetHelpCommand(newHelp())
	root.SetUsageFunc(hideUnusedFlags(root.UsageFunc()))
	addCompletion(root)
	a.completePolicies(root)
}

// Run executes one command line and returns the exit code. Call [App.Install] first.
func (a *App) Run(root *cobra.Command, args []string) int {
	root.SetArgs(args)
	cmd, err := root.ExecuteC()
	if a.client != nil {
		defer a.client.Close()
	}
	if err != nil && !errors.Is(err, ErrDenied) && !errors.Is(err, ErrReported) {
		a.printError(cmd, err)
	}
	return exitCode(err)
}

// Getenv returns the value of an environment variable, or "".
func (a *App) Getenv(name string) string {
	value, _ := a.LookupEnv(name)
	return value
}

// ExplainInterrupt makes Ctrl-C print what becomes of the work that is under way, until stop is called. The process then ends
// with the exit code that a shell reports for that signal.
func (a *App) ExplainInterrupt(outcome string) (stop func()) {
	interrupts := make(chan os.Signal, 1)
	signal.Notify(interrupts, syscall.SIGINT)
	go func() {
		if _, ok := <-interrupts; ok {
			fmt.Fprintln(a.Stderr, "rlstore: interrupted; "+outcome)
			os.Exit(128 + int(syscall.SIGINT))
		}
	}()
	return func() {
		signal.Stop(interrupts)
		close(interrupts)
	}
}

// UntilSignal returns a context that is canceled by SIGTERM, SIGINT or any of the other signals. A second
// signal kills the process.
func UntilSignal(ctx context.Context, others ...os.Signal) (context.Context, context.CancelFunc) {
	ctx, stop := signal.NotifyContext(ctx, append(others, syscall.SIGTERM, syscall.SIGINT)...)
	context.AfterFunc(ctx, stop)
	return ctx, stop
}

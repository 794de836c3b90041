package policycmd

import (
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
)

// warnAboutIgnoredFlags makes cmd and its subcommands warn about a value that is empty, such as an unset variable, or
// that a repeated flag replaces. These are no errors, because scripts may rely on them.
func warnAboutIgnoredFlags(a *cli.App, cmd *cobra.Command) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		isNote := f.Name == "author" || f.Name == "reason"
		if f.Value.Type() == "string" && !isNote {
			f.Value = watchedValue{f.Value, a, f.Name}
		}
	})
	for _, sub := range cmd.Commands() {
		warnAboutIgnoredFlags(a, sub)
	}
}

type watchedValue struct {
	pflag.Value
	app  *cli.App
	name string
}

func (v watchedValue) Set(text string) error {
	switch earlier := v.String(); {
	case earlier != "" && earlier != text:
		fmt.Fprintf(v.app.Stderr, "warning: --%s takes one value, so %q is ignored\n", v.name, earlier)
	case text == "":
		fmt.Fprintf(v.app.Stderr, "warning: --%s is empty, so it has no effect\n", v.name)
	}
	return v.Value.Set(text)
}

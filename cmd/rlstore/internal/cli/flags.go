package cli

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/text/human"
	"github.com/rlstore/rlstore/internal/text/human/humantime"
)

// LongDuration is a [pflag.Value] for a duration that also accepts days.
type LongDuration time.Duration

func (d *LongDuration) Type() string { return "duration" }

func (d *LongDuration) String() string {
	if *d == 0 {
		return "0" // so that the help shows no default
	}
	return time.Duration(*d).String()
}

func (d *LongDuration) Set(text string) error {
	v, err := human.Duration(text)
	*d = LongDuration(v)
	return err
}

// wrapFlags lets the flags of cmd and its subcommands take numbers, durations and Booleans in all forms of
// package human. It also implements [RejectsTwice].
func wrapFlags(cmd *cobra.Command) {
	wrap := func(f *pflag.Flag) {
		if has(cmd, RejectsTwice) && f.Value.Type() == "string" && !isNote(f) {
			f.Value = singleValue{f.Value}
		}
		if _, done := f.Value.(humanValue); done || plainForms[f.Value.Type()] == nil {
			return
		}
		f.Value = humanValue{f.Value}
		if f.DefValue == "0s" {
			f.DefValue = "0" // so that the help shows no default
		}
	}
	cmd.Flags().VisitAll(wrap)
	cmd.PersistentFlags().VisitAll(wrap)
	for _, sub := range cmd.Commands() {
		wrapFlags(sub)
	}
}

func isNote(f *pflag.Flag) bool { return f.Name == "author" || f.Name == "reason" }

// singleValue can't be replaced, because a ban of two networks would otherwise ban only the last.
type singleValue struct{ pflag.Value }

func (v singleValue) Set(text string) error {
	if earlier := v.String(); earlier != "" && earlier != text {
		return fmt.Errorf("it takes only one value, and already has %q", earlier)
	}
	return v.Value.Set(text)
}

// plainForms has, by the type of a flag, a function that rewrites a value so that pflag can read it.
var plainForms = map[string]func(string) (string, error){
	"bool": plainForm(human.Bool), "duration": plainForm(human.Duration),
	"int": plainForm(human.PaddedInt), "int64": plainForm(human.PaddedInt),
	"uint": plainForm(human.PaddedInt), "uint64": plainForm(human.PaddedInt),
}

func plainForm[T any](parse func(string) (T, error)) func(string) (string, error) {
	return func(text string) (string, error) {
		v, err := parse(text)
		return fmt.Sprint(v), err
	}
}

type humanValue struct{ pflag.Value }

// Set tries pflag's syntax last, because it reads 010 as eight. It is still needed for values such as 0x10.
func (v humanValue) Set(text string) error {
	plain, err := plainForms[v.Type()](text)
	if err == nil {
		return v.Value.Set(plain)
	}
	if v.Value.Set(text) == nil {
		return nil
	}
	return err
}

// ParseWhen reads a flag that is a time, or a duration from now. direction is 1 if that duration leads into the future, and
// -1 if into the past. A time without an offset is in zone.
func ParseWhen(flag, text string, direction time.Duration, zone *time.Location) (time.Time, error) {
	at, errTime := humantime.Parse(text, zone)
	if errTime == nil {
		return at, nil
	}
	d, errDuration := human.Duration(text)
	if errDuration == nil && (d > 0 || d == 0 && direction < 0) {
		return time.Now().Add(direction * d), nil
	}
	advice := human.Advice(errDuration, "use a duration such as 72h, or a time such as '2026-12-24 14:00' or @1798120800")
	return time.Time{}, Usagef("invalid --%s %.40q; %s", flag, text, human.Advice(errTime, advice))
}

// rejectEmptyFlags fails if a flag is set to "". In a script, that usually means an unset variable, and the command would
// list all customers instead of one, or make a trial permanent.
func rejectEmptyFlags(cmd *cobra.Command) (err error) {
	if !has(cmd, RejectsEmpty) {
		return nil
	}
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		isEmpty := f.Value.String() == "" || f.Value.String() == "[]"
		if f.Changed && isEmpty && !isNote(f) {
			err = Usagef("--%s is empty; set it or leave the flag out", f.Name)
		}
	})
	return err
}

// WarnIfSet warns that these flags have no effect, if the user has set them. why continues the sentence.
func (a *App) WarnIfSet(cmd *cobra.Command, why string, flags ...string) {
	for _, name := range flags {
		if cmd.Flags().Changed(name) {
			fmt.Fprintf(a.Stderr, "warning: --%s has no effect %s\n", name, why)
		}
	}
}

// EditOptions are the flags of every command whose change is recorded in a history.
type EditOptions struct {
	Author, Reason string
	Force          bool // see [RegisterForce]
}

// RegisterForce adds the flag --force to a command whose change the cluster can refuse.
func RegisterForce(cmd *cobra.Command, force *bool) {
	cmd.Flags().BoolVar(force, "force", false, "make the change even if the cluster would refuse it as harmful")
}

// Register adds the flags to cmd.
func (o *EditOptions) Register(cmd *cobra.Command) {
	cmd.Flags().StringVar(&o.Author, "author", "", "your `name`, for the history")
	cmd.Flags().StringVar(&o.Reason, "reason", "", "`text` explaining the change, for the history")
}

// Options returns the flags as options for the client.
func (o *EditOptions) Options() []client.PolicyOption {
	options := []client.PolicyOption{client.Author(o.Author), client.Reason(o.Reason)}
	if o.Force {
		options = append(options, client.Force())
	}
	return options
}

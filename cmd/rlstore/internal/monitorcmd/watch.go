package monitorcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/policy/describe"
)

type watchOptions struct {
	types  []string
	past   bool
	events int
}

// NewWatch returns the watch command.
func NewWatch(a *cli.App) *cobra.Command {
	var o watchOptions
	cmd := &cobra.Command{
		Use:   "watch",
		Short: "Print cluster events as they happen",
		Long: `Print a line for each event until you press Ctrl-C: new leaders, changed policies, drained nodes, and
nodes that join or leave. --timeout limits how long to look for a node, not how long to watch.

The events come from one node. If it stops, the command continues with another one and prints
"gap", because events may be missing.`,
		Example: `  rlstore watch --type leader,member
  rlstore watch --past -o json`,
		SuggestFor:  []string{"events", "logs", "monitor", "tail"},
		Annotations: cli.NeedsRole(api.RoleRead, cli.RejectsEmpty),
		Args:        cli.ArgsBetween(0, 0),
		PreRunE: func(*cobra.Command, []string) error {
			for _, t := range o.types {
				if !slices.Contains(eventTypes, t) {
					return cli.Usagef("invalid --type %q; use %s", t, describe.Or(eventTypes))
				}
			}
			if o.events < 0 {
				return cli.Usagef("invalid --events %d; use 1 or more, or 0 to print all", o.events)
			}
			return nil
		},
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			return runWatch(ctx, a, c, &o)
		}),
	}
	cmd.Flags().StringSliceVar(&o.types, "type", nil,
		"comma-separated `types` of events to print: "+strings.Join(eventTypes, ", "))
	cmd.Flags().BoolVar(&o.past, "past", false, "start with recent events")
	cmd.Flags().IntVarP(&o.events, "events", "n", 0, "`number` of events to print before exiting (default: no limit)")
	return cmd
}

// eventTypes are the events that --type can select. The stream's own events are always printed.
var eventTypes = []string{
	api.EventLeader, api.EventPolicy, api.EventEnforcement, api.EventDrain, api.EventMember, api.EventWarning,
}

func runWatch(ctx context.Context, a *cli.App, c *client.Client, o *watchOptions) error {
	ctx, stop := cli.UntilSignal(ctx)
	defer stop()
	watching, printed := false, 0
	opts := []client.EventsOption{client.OnStream(func(endpoint string) {
		watching = true
		fmt.Fprintf(a.Stderr, "watching %s\n", endpoint)
	})}
	if o.past {
		opts = append(opts, client.Past())
	}
	for e, err := range c.Events(ctx, opts...) {
		switch {
		case errors.Is(err, client.ErrUnavailable) && watching:
			fmt.Fprintf(a.Stderr, "rlstore: still trying; %s\n", cli.ErrorText(err))
			continue
		case err != nil:
			return err
		}
		if len(o.types) > 0 && !slices.Contains(o.types, e.Type) && slices.Contains(eventTypes, e.Type) {
			continue
		}
		line := strings.TrimSpace(e.At + "  " + e.Type + "  " + describe.Event(e))
		if err := a.Print(e, func(w io.Writer) { cli.WriteRow(w, line) }); err != nil {
			return err
		}
		printed++
		if printed == o.events {
			break
		}
	}
	return nil
}

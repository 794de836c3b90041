package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
)

// editOptions are the flags of every command that changes a policy.
type editOptions struct{ author, reason string }

func (o *editOptions) register(cmd *cobra.Command) {
	cmd.Flags().StringVar(&o.author, "author", "", "your `name`, for the history")
	cmd.Flags().StringVar(&o.reason, "reason", "", "`text` explaining the change, for the history")
}

func (o *editOptions) options() []client.PolicyOption {
	return []client.PolicyOption{client.Author(o.author), client.Reason(o.reason)}
}

// readBeforeEdit returns a policy that a command is about to change.
func readBeforeEdit(ctx context.Context, c *client.Client, name string) (api.Policy, error) {
	p, err := c.Policy(ctx, name)
	if errors.Is(err, &api.Problem{Code: api.Forbidden}) { // the server only names the role for reading
		err = fmt.Errorf("%s; to change the policy, you need the write role", errorText(err))
	}
	return p, err
}

// warnAboutRenamedLimits warns if an edit drops one name and adds another. That happens by accident when an
// unnamed limit gets a neighbor, and it refills every bucket.
func warnAboutRenamedLimits(w io.Writer, subject string, old, new []api.Limit) {
	if dropped, added := missingLimits(old, new), missingLimits(new, old); len(dropped) > 0 && len(added) > 0 {
		fmt.Fprintf(w, "warning: %s: limit %q starts full, because counts are tied to a limit's name; to keep the counts, name it %q\n",
			subject, added[0], dropped[0])
	}
}

// missingLimits returns the names that are in a but not in b.
func missingLimits(a, b []api.Limit) (names []string) {
	for _, l := range a {
		if !slices.ContainsFunc(b, func(other api.Limit) bool { return other.Name == l.Name }) {
			names = append(names, l.Name)
		}
	}
	return names
}

// ensurePolicy creates p, unless a policy with its name exists.
func ensurePolicy(ctx context.Context, c *client.Client, p api.Policy) (created bool, err error) {
	if _, err := c.Policy(ctx, p.Name); !errors.Is(err, client.ErrUnknownPolicy) {
		return false, err
	}
	_, err = c.PutPolicy(ctx, p)
	return err == nil, err
}

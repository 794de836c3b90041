package monitorcmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/policy/overrides"
)

const (
	maxRuleRows = 10
	// historyTimeout bounds the wait for all histories. They need a quorum, and the denials don't.
	historyTimeout = 2 * time.Second
)

// printRules shows the rules behind the first rows. It leaves standard output alone, because scripts read that.
func printRules(ctx context.Context, a *cli.App, c *client.Client, denials []api.Denial) {
	shown := denials[:min(maxRuleRows, len(denials))]
	if len(shown) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, historyTimeout)
	defer cancel()
	editsSince := overrides.EditsSince(func(policy string) (api.RevisionList, error) { return c.Revisions(ctx, policy) })
	_ = cli.WriteTable(a.Stderr, func(w io.Writer) {
		fmt.Fprintln(w)
		cli.WriteRow(w, "FIRST", "POLICY", "KEY", "SOURCE", "REVISION", "SINCE THEN")
		for _, d := range shown {
			revision := "-"
			if d.PolicyRevision != 0 {
				revision = fmt.Sprint(d.PolicyRevision)
			}
			cli.WriteRow(w, d.First.Local().Format(time.RFC3339), d.Policy, d.Key, cmp.Or(d.Source, "-"), revision,
				cmp.Or(editsSince(d), "-"))
		}
		if len(shown) < len(denials) {
			fmt.Fprintln(w, "\nFor the rules behind the other rows, narrow the search with --key or --until.")
		}
	})
}

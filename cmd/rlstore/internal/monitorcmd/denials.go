package monitorcmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/text/human"
)

// NewDenials returns the denials command.
func NewDenials(a *cli.App) *cobra.Command {
	q := api.DenialQuery{IncludeRule: true}
	var since, until, by string
	cmd := &cobra.Command{
		Use:   "denials",
		Short: "Show which keys were denied, when and why",
		Long: `Search the denial records on all nodes. Repeated denials of a key become one row, and the columns
from LEFT onward describe the first of them. SHARD and ENTRY identify the log entry with that
decision. Times are in this machine's time zone.

With --by count, the most denied keys of the period come first. Each row then adds up all of a key's
denials in one policy, and LIMIT also describes the first of them.

A second table, printed to standard error, shows the rule behind each of the first rows: the source
of the decision, the policy revision, and any edits made since.`,
		SuggestFor: []string{"blocked", "denied"},
		Example: `  rlstore denials --key user:42 --since 24h
  rlstore denials --tag acme
  rlstore denials --by count --since 1h
  rlstore denials --policy login --since '2026-12-24 14:00' --until '2026-12-24 14:05'`,
		Annotations: cli.NeedsRole(api.RoleRead, cli.RejectsEmpty),
		Args:        cli.ArgsBetween(0, 0),
		PreRunE: func(*cobra.Command, []string) error {
			if err := cmp.Or(parseTime("since", since, &q.Since), parseTime("until", until, &q.Until)); err != nil {
				return err
			}
			if err := api.CheckTag(q.Tag); err != nil && q.Tag != "" {
				return cli.InvalidUsage(err)
			}
			if until != "" && q.Until.Before(q.Since) {
				return cli.Usagef("--until %s is earlier than --since %s", until, since)
			}
			order, ok := human.Choice(by, "time", "count")
			if !ok {
				return cli.Usagef("invalid --by %q; use time or count", by)
			}
			q.ByCount = order == "count"
			if q.Limit < 1 || q.Limit > api.MaxDenials {
				return cli.Usagef("invalid --limit %d; use 1 to %d", q.Limit, api.MaxDenials)
			}
			return nil
		},
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			return runDenials(ctx, a, c, q)
		}),
	}
	cmd.Flags().StringVar(&q.Key, "key", "", "only this `key`")
	cmd.Flags().StringVar(&q.Tag, "tag", "", "only keys with this `tag`, such as acme for {acme} and {acme}k1")
	cmd.Flags().StringVar(&q.Policy, "policy", "", "only this `policy`")
	cmd.Flags().StringVar(&since, "since", "24h", "earliest `time`, or an age such as 7d")
	cmd.Flags().StringVar(&until, "until", "", "latest `time`, or an age such as 7d (default: now)")
	cmd.Flags().StringVar(&by, "by", "time", "`order` of the rows: time or count")
	cmd.Flags().IntVarP(&q.Limit, "limit", "n", 100, "`number` of rows")
	return a.AcceptAddress(cmd)
}

// parseTime parses the value of a flag into t. The value is a local time, or a duration before now. An empty
// value leaves t unchanged.
func parseTime(flag, text string, t *time.Time) (err error) {
	if text == "" {
		return nil
	}
	*t, err = cli.ParseWhen(flag, text, -1, time.Local)
	return err
}

func runDenials(ctx context.Context, a *cli.App, c *client.Client, q api.DenialQuery) error {
	q.Key = a.ChooseKey(q.Key, func(key string) bool {
		probe := q
		probe.Key, probe.Limit = key, 1
		list, err := c.Denials(ctx, probe)
		return err != nil || len(list.Denials) > 0
	})
	list, err := c.Denials(ctx, q)
	if err != nil {
		return err
	}
	switch tag := api.Tag(q.Key); {
	case q.Key == "" || len(list.Denials) > 0:
	case tag != q.Key && api.CheckTag(tag) == nil:
		defer fmt.Fprintf(a.Stderr, "note: requests denied by an additional budget in 'also' "+
			"are listed under that budget's key; to search all of this customer's keys, use --tag %q\n", tag)
	default:
		defer a.MentionSecret()
	}
	if !a.WantsJSON() {
		defer printRules(ctx, a, c, list.Denials)
	}
	gaps := describe.DenialGaps(list)
	const mayBeMore = "There may be more. Raise --limit, or narrow the search."
	if len(list.Denials) == q.Limit { // for JSON
		list.Incomplete = append(list.Incomplete, mayBeMore)
	}
	return a.Print(list, func(w io.Writer) {
		switch {
		case len(list.Denials) > 0:
			cli.WriteRow(w, "FIRST", "LAST", "COUNT", "POLICY", "KEY", "LIMIT", "LEFT", "COST", "SHARD", "ENTRY")
		case len(gaps) > 0:
			fmt.Fprintln(w, "The record is incomplete. No denials match in the part that could be searched.")
		case q.Key == "" && q.Tag == "" && q.Policy == "":
			fmt.Fprintln(w, "No denials were found.")
		default:
			fmt.Fprintln(w, "No denials were found. Keys and policies must match exactly.")
		}
		for _, d := range list.Denials {
			if d.Shadowed {
				d.Policy += " (shadow)"
			}
			first, last := d.First.Local().Format(time.RFC3339), d.Last.Local().Format(time.RFC3339)
			limit, left := d.LimitName, fmt.Sprintf("%d of %d", d.Remaining, d.Limit)
			if d.Overflow {
				limit += " (overflow)"
			}
			switch d.LimitName {
			case api.BlockLimit:
				limit, left = "(blocked)", "-"
			case api.PauseLimit:
				limit, left = "(paused)", "-"
			case api.DenyLimit:
				limit, left = "(denied by override)", "-"
			}
			var shard, entry any = d.Commit.Shard, d.Commit.Index
			if d.Commit.Index == 0 { // it was decided from memory
				shard, entry = "-", "-"
			}
			cli.WriteRow(w, first, last, d.Count, d.Policy, d.Key, limit, left, d.Cost, shard, entry)
		}
		if slices.ContainsFunc(list.Denials, func(d api.Denial) bool { return d.Overflow }) {
			fmt.Fprintln(w, "\n(overflow): the policy had no room for this key, so it shared a bucket with others. "+
				"See docs/crawlers.md#make-room.")
		}
		if len(list.Denials) == q.Limit {
			fmt.Fprintln(w, "\n"+mayBeMore)
		}
		for _, gap := range gaps {
			fmt.Fprintf(w, "\n%s\n", gap)
		}
	})
}

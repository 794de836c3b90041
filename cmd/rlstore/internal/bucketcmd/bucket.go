package bucketcmd

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/util/clientip"
)

// NewPeek returns the peek command.
func NewPeek(a *cli.App) *cobra.Command {
	var o bucketOptions
	cmd := &cobra.Command{
		Use:         "peek POLICY KEY",
		Short:       "Show a key's tokens without taking any",
		Example:     `  rlstore peek demo user:42`,
		Annotations: cli.NeedsRole(api.RoleTakeOrRead),
		Args:        cli.ArgsBetween(2, 2),
		PreRunE:     o.parseArgs,
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			a.WarnIfSecret(ctx, c, o.policy, o.key)
			o.chooseKey(ctx, a, c)
			s, err := c.Peek(ctx, o.policy, o.key, o.options()...)
			if err != nil {
				return err
			}
			o.mentionAnonymousBucket(ctx, a, c)
			o.checkAnonymous(ctx, a, c)
			answer := api.PeekResponse{State: apiState(s)}
			o.completeLongWaits(ctx, c, &answer.State)
			addUsed(&answer.State, &s)
			return a.Print(answer, func(w io.Writer) {
				writeState(w, o.key, answer.State, o.verbose)
				writeDebts(ctx, w, c, answer.State)
				writeReasons(ctx, w, c, answer.State)
			})
		}),
	}
	o.registerVerbose(cmd)
	o.registerAnonymous(cmd)
	o.registerAlso(cmd)
	o.registerPriority(cmd)
	return a.AcceptAddress(cmd)
}

const overflowAdvice = "it shares an overflow bucket, which can't be reset. " +
	"To give the key its own bucket, raise max_keys or bucket-memory"

// NewReset returns the reset command.
func NewReset(a *cli.App) *cobra.Command {
	var o bucketOptions
	var keepUsage, erases bool
	cmd := &cobra.Command{
		Use:   "reset POLICY KEY",
		Short: "Refill all of a key's tokens",
		Long: `Refill all of a key's tokens, lift its block, and release its permits. The usage that limits with keep
have recorded stays on the bill. To lift a block without refilling, use 'rlstore unblock'.

--keep-usage=false also sets the key's usage in the current window to 0, and drops its reservations.
--keep-usage only refills the limits, so a blocked key stays blocked.

For billed limits and quotas of a day or longer, the command first shows the amounts affected and, in a
terminal, prompts for confirmation.`,
		Example: `  rlstore reset demo user:42
  rlstore reset api acme --keep-usage=false`,
		Annotations: cli.NeedsRole(api.RoleWrite),
		Args:        cli.ArgsBetween(2, 2),
		PreRunE: func(cmd *cobra.Command, args []string) error {
			erases = cmd.Flags().Changed("keep-usage") && !keepUsage
			return o.parseArgs(cmd, args)
		},
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			opts, usage := o.options(), "Limits with keep still list what it has used."
			if keepUsage {
				opts = append(opts, client.KeepUsage())
			} else if erases {
				opts, usage = append(opts, client.EraseUsage()), "Its usage in the current window is now 0."
			}
			a.WarnIfSecret(ctx, c, o.policy, o.key)
			o.chooseKey(ctx, a, c)
			before := o.explain(ctx, a, c)
			if err := o.confirmRefill(ctx, a, c, !erases, before); err != nil {
				return err
			}
			if err := c.Reset(ctx, o.policy, o.key, opts...); err != nil {
				return err
			}
			result := "it has all its tokens again"
			switch x, err := c.Explain(ctx, o.policy, o.key, 1, o.options()...); {
			case err != nil: // the reset is done all the same
			case x.Source == api.SourceOverride && !x.Passes:
				result = "but " + overrideAdvice(&x)
			case x.Debt > 0:
				result = "but its new allowance has gone to its debt, and it still owes " + creditsText(&x, x.Debt)
			case x.BlockedForMS > 0:
				result += ", but " + reasonText(&x) + ". To end that, use 'rlstore unblock'"
			case x.Source == api.SourceOverflow:
				result = "but " + overflowAdvice
			}
			o.mentionAnonymousBucket(ctx, a, c)
			text := fmt.Sprintf("reset %s in policy %s; %s\n%s", o.key, o.policy, result, usage)
			if isUnused(before) {
				text = fmt.Sprintf("nothing to reset: policy %s has no record that %s has used any tokens%s",
					o.policy, o.key, o.patternAdvice("reset"))
			}
			return a.PrintText(api.ResetResponse{Reset: true}, text, isUnused(before))
		}),
	}
	o.Register(cmd)
	o.registerAnonymous(cmd)
	cmd.Flags().BoolVar(&keepUsage, "keep-usage", false,
		"if false, erase the recorded usage; if true, keep the block too (default: keep only the usage)")
	return a.AcceptAddress(cmd)
}

// NewUnblock returns the unblock command.
func NewUnblock(a *cli.App) *cobra.Command {
	var o bucketOptions
	var refill bool
	cmd := &cobra.Command{
		Use:   "unblock POLICY KEY",
		Short: "Lift a key's block or pause",
		Long: `Lift a key's pause and any block imposed by the policy's block_for. This also resets block escalation,
so the key's next block is the shortest one. Tokens, usage and reservations are unchanged, so a key with
no tokens is blocked again on its next attempt.

To restore access immediately, add --refill. Like 'rlstore reset', it refills all of the
key's limits, including monthly quotas, and preserves billed usage. If the key is denied as an anonymous
caller, the command does the same for its anonymous bucket.`,
		Example: `  rlstore unblock login user:42 --refill
  rlstore unblock api acme`,
		SuggestFor:  []string{"unban", "unlock"},
		Annotations: cli.NeedsRole(api.RoleWrite),
		Args:        cli.ArgsBetween(2, 2),
		PreRunE:     o.parseArgs,
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			a.WarnIfSecret(ctx, c, o.policy, o.key)
			o.chooseKey(ctx, a, c)
			before := o.explain(ctx, a, c)
			var deniedAnonymous *api.Explanation
			if refill {
				if x := o.anonymousBucket(ctx, c); x != nil && (x.BlockedForMS > 0 || !x.Passes) {
					deniedAnonymous = x
				}
				if err := o.confirmRefill(ctx, a, c, true, before, deniedAnonymous); err != nil {
					return err
				}
			}
			if err := o.unblock(ctx, c, refill); err != nil {
				return err
			}
			if deniedAnonymous != nil {
				anonymous := o
				anonymous.anonymous = true
				if err := anonymous.unblock(ctx, c, refill); err != nil {
					return cli.WithSubject("its anonymous bucket", err)
				}
			}
			var remark string
			hitNothing := before != nil && !describe.MayBeHeldBack(before)
			if refill && (!isUnused(before) || deniedAnonymous != nil) {
				hitNothing = false
				remark = ", and has all its tokens again"
			}
			switch x, err := c.Explain(ctx, o.policy, o.key, 1, o.options()...); {
			case err != nil: // the block has ended all the same
			case x.Source == api.SourceOverflow && (refill || !x.Passes):
				remark = ", but " + overflowAdvice
			case x.Passes:
			case x.Source == api.SourceOverride:
				remark = ", but " + overrideAdvice(&x)
			case closedLimit(&x) != "":
				remark = ", but " + closedText(&x)
			case refill: // a pool or a lack of credits
				remark = ", but " + reasonText(&x)
			default:
				remark = ", but it has no tokens for " + describe.DurationMS(x.RetryAfterMS) +
					", and a denial can block it again. To let it in, use " + refillAdvice(&x)
			}
			if deniedAnonymous != nil && deniedAnonymous.Source == api.SourceOverflow && isUnused(before) {
				remark = ", but as an anonymous caller, " + overflowAdvice
			}
			o.mentionAnonymousBucket(ctx, a, c)
			text := fmt.Sprintf("%s is not blocked in policy %s now%s", o.key, o.policy, remark)
			if hitNothing {
				text = "nothing to unblock: " + text + o.patternAdvice("unblock")
			}
			return a.PrintText(api.UnblockResponse{Unblocked: true}, text, hitNothing)
		}),
	}
	o.Register(cmd)
	o.registerAnonymous(cmd)
	cmd.Flags().BoolVar(&refill, "refill", false, "also refill the key's limits, preserving its billed usage")
	return a.AcceptAddress(cmd)
}

func (o *bucketOptions) unblock(ctx context.Context, c *client.Client, refill bool) error {
	if !refill {
		return c.Unblock(ctx, o.policy, o.key, o.options()...)
	}
	return c.Reset(ctx, o.policy, o.key, o.options()...)
}

// patternAdvice ends the text of a command that has hit nothing, if its key looks like the pattern of an override.
func (o *bucketOptions) patternAdvice(command string) string {
	if !strings.Contains(o.key, "*") {
		return ""
	}
	return "; " + command + " takes no patterns, so run it for each key"
}

// refillAdvice names the command that lets a blocked key in, and says if that gives away a paid allowance.
func refillAdvice(x *api.Explanation) string {
	const command = "'rlstore unblock --refill'"
	if x.Credits != nil || x.Plan != "" {
		return command + ", which also gives it a whole new allowance"
	}
	return command
}

// anonymousBucket explains the key's bucket under the policy's anonymous limits. It returns nil if there is none, or if the command is about that one.
func (o *bucketOptions) anonymousBucket(ctx context.Context, c *client.Client) *api.Explanation {
	if o.anonymous {
		return nil
	}
	x, err := c.Explain(ctx, o.policy, o.key, 1, client.Anonymous())
	if err != nil || x.Policy != api.Anonymous(o.policy) {
		return nil
	}
	return &x
}

// mentionAnonymousBucket prints a note if the key's anonymous bucket is in use, or if the key is an address.
// That bucket may be the reason why requests are denied.
func (o *bucketOptions) mentionAnonymousBucket(ctx context.Context, a *cli.App, c *client.Client) {
	s := o.anonymousBucket(ctx, c)
	if s == nil {
		return
	}
	switch address := clientip.Key(clientip.Parse(o.key)); {
	case s.BlockedForMS > 0:
		fmt.Fprintf(a.Stderr, "warning: as an anonymous caller, this key is blocked for another %s; add --anonymous to select that bucket\n",
			describe.DurationMS(s.BlockedForMS))
	case s.Source == api.SourceOverflow && address != "":
		fmt.Fprintln(a.Stderr, "note: as an anonymous caller, this key shares an overflow bucket with others; "+
			"add --anonymous to select it")
	case s.Source == api.SourceOverflow: // other keys have used it
	case s.Remaining < s.Limit && s.Source != api.SourceOverride:
		fmt.Fprintf(a.Stderr,
			"note: this key also has an anonymous bucket, with %d of %d left; add --anonymous to select it\n",
			s.Remaining, s.Limit)
	case address != "":
		fmt.Fprintf(a.Stderr, "note: this policy has separate limits for anonymous callers; "+
			"to select this address's bucket there, use --anonymous with the key %s\n", address)
	}
}

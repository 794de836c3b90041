// Package bucketcmd implements the commands that operate on a single key's bucket: take, peek, explain, refund,
// reset, pause and unblock.
package bucketcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/util/backoff"
	"github.com/rlstore/rlstore/internal/wire"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/policy/describe"
)

// NewTake returns the take command.
func NewTake(a *cli.App) *cobra.Command {
	var o bucketOptions
	cmd := &cobra.Command{
		Use:   "take POLICY KEY [COST]",
		Short: "Take tokens: exit code 0 if allowed, 10 if denied",
		Long: `Take COST tokens (default 1) from the bucket for KEY in POLICY. If the policy has several
limits, the take is charged to all of them or to none.

If the cluster can't decide, the policy's on_unavailable applies. By default, the command then fails.
Exit code 11 means that nothing was taken, and 12 that tokens may have been taken.`,
		Example: `  rlstore take demo user:42
  rlstore take demo user:42 5
  rlstore take user '{acme}ann' 40 --also 'org={acme}'
  rlstore take demo user:42 && ./send-mail.sh
  rlstore take demo user:42 --wait 1m && ./send-mail.sh`,
		SuggestFor:  []string{"acquire", "allow", "check", "hit", "limit"},
		Annotations: cli.NeedsRole(api.RoleTake),
		Args:        cli.ArgsBetween(2, 3),
		PreRunE: func(cmd *cobra.Command, args []string) error {
			flag := "--max-wait"
			o.sleep = cmd.Flags().Changed("wait")
			if o.sleep {
				flag = "--wait"
				if cmd.Flags().Changed("max-wait") {
					return cli.Usagef("use --wait or --max-wait, not both")
				}
			}
			if o.maxWait < 0 || o.maxWait > api.MaxWait*time.Millisecond {
				return cli.Usagef("invalid %s %v; use 0s to 24h", flag, o.maxWait)
			}
			return o.parseArgs(cmd, args)
		},
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			return runTake(ctx, a, c, &o)
		}),
	}
	o.registerVerbose(cmd)
	o.registerAnonymous(cmd)
	o.registerRequestID(cmd)
	o.registerAlso(cmd)
	o.registerPriority(cmd)
	cmd.Flags().Var((*cli.LongDuration)(&o.maxWait), "max-wait",
		"like --wait, but return immediately and print how long to wait")
	cmd.Flags().Var((*cli.LongDuration)(&o.maxWait), "wait", "wait up to this `duration` for tokens")
	return a.AcceptSecret(cmd)
}

func runTake(ctx context.Context, a *cli.App, c *client.Client, o *bucketOptions) error {
	interrupted := ctx
	if o.sleep {
		var stop context.CancelFunc
		interrupted, stop = signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
		defer stop()
		ctx = context.WithoutCancel(ctx) // only the response says which turn to give back
	}
	d, err := adapter.RemoteOf(c).TakeOnNode(ctx, api.TakeRequest{
		Policy: o.policy, Key: o.key, Cost: &o.cost, Also: o.also, Priority: o.priority,
		Anonymous: o.anonymous, RequestID: string(o.requestID), MaxWaitMS: api.Millis(o.maxWait),
	})
	if err != nil {
		return err
	}
	o.warnIfNotAnonymous(a, d.Policy)
	// A take is an application's own request, so its key never changes.
	network := describe.CallerKey(o.key)
	if network != "" && d.Source == api.SourceStore && cli.InPolicy(ctx, c, o.policy)(network) {
		a.MentionNetwork(o.key)
	}
	if o.sleep && d.Allowed {
		if backoff.Sleep(interrupted, time.Duration(d.WaitMS)*time.Millisecond) != nil {
			return giveTurnBack(ctx, c, o, &d)
		}
		d.WaitMS = 0
	}
	err = a.Print(d, func(w io.Writer) {
		writeState(w, verdictText(&d), d.State, o.verbose)
		writeReasons(ctx, w, c, d.State)
		if d.Allowed && isReceiptUseful(&d) { // a denied take has nothing to refund
			fmt.Fprintln(w, "receipt", d.Receipt)
		}
	})
	if err != nil {
		return fmt.Errorf("the take was decided, but the result could not be printed: %w", err)
	}
	if !d.Allowed {
		return cli.ErrDenied
	}
	return nil
}

// giveTurnBack refunds a take that was interrupted while it waited, and returns the command's error.
func giveTurnBack(ctx context.Context, c *client.Client, o *bucketOptions, d *api.Decision) error {
	o.requestID = "" // it belongs to the take
	var err error
	switch {
	case d.Receipt != "":
		_, err = c.RefundReceipt(ctx, o.policy, o.key, d.Receipt, o.options()...)
	case d.WaitMS > 0 && d.Source != api.SourceLocal: // the cluster knows nothing of a node's local bucket
		_, err = c.RefundN(ctx, o.policy, o.key, o.cost, o.options()...)
	}
	if err != nil {
		return fmt.Errorf("interrupted, and the waiting take could not be refunded: %w", err)
	}
	return errors.New("interrupted; the waiting take was refunded")
}

// isReceiptUseful reports whether a take has a turn to give back, or usage that a refund can undo.
func isReceiptUseful(d *api.Decision) bool {
	receipts, _ := wire.ParseReceipts(d.Receipt)
	isOnlyForTurn := func(r wire.Receipt) bool {
		charge, _ := r.Charge()
		return charge.Charged && !charge.Recorded
	}
	return d.Receipt != "" && (d.WaitMS > 0 || len(receipts) > 1 || !slices.ContainsFunc(receipts, isOnlyForTurn))
}

// verdictText returns "allowed" or "denied", followed by anything unusual about the decision.
func verdictText(d *api.Decision) string {
	verdict := "denied "
	if d.Allowed {
		verdict = "allowed"
	}
	var notes []string
	if d.Duplicate {
		notes = append(notes, "repeated request id")
	}
	if d.ShadowedBy != "" {
		notes = append(notes, "limit "+d.ShadowedBy+" is on trial; otherwise denied")
	} else if d.Shadowed {
		notes = append(notes, "enforcement is shadow; otherwise denied")
	}
	if note := sourceNotes[d.Source]; note != "" {
		notes = append(notes, note)
	}
	if d.WaitMS > 0 {
		notes = append(notes, "wait "+describe.DurationMS(d.WaitMS)+" first")
	}
	if notes != nil {
		verdict += " (" + strings.Join(notes, "; ") + ")"
	}
	return verdict
}

// sourceNotes explain decisions that did not come from the key's own bucket in the cluster.
var sourceNotes = map[string]string{
	api.SourceOverflow: "too many keys, so this one shares a bucket",
	api.SourceOpen:     "the cluster is unavailable; on_unavailable is open",
	api.SourceLocal:    "the cluster is unavailable; on_unavailable is local",
	api.SourceOff:      "enforcement is off",
}

package main

import (
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/describe"
)

type takeOptions struct {
	policy, key string
	cost        int64
	requestID   requestID
	maxWait     time.Duration
	sleep       bool // until the tokens are available
	verbose     bool
	anonymous   bool
}

func (o *takeOptions) registerAnonymous(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&o.anonymous, "anonymous", false, "KEY is not an identity, so use the policy's limits for anonymous takes")
}

func (o *takeOptions) registerVerbose(cmd *cobra.Command) {
	cmd.Flags().BoolVarP(&o.verbose, "verbose", "v", false, "also show the policy's revision and the log entry")
}

// requestID is the value of --request-id. It must not be empty: in a script, that usually
// means an unset variable, and retries would not be safe.
type requestID string

// Set implements [pflag.Value].
func (id *requestID) Set(s string) error {
	if s == "" {
		return errors.New("it is empty; use 1 to 64 bytes, or leave the flag out")
	}
	*id = requestID(s)
	return api.CheckRequestID(s)
}

// String implements [pflag.Value].
func (id *requestID) String() string { return string(*id) }

// Type implements [pflag.Value].
func (id *requestID) Type() string { return "id" }

// parse reads POLICY KEY [COST].
func (o *takeOptions) parse(args []string) error {
	o.policy, o.key, o.cost = args[0], args[1], 1
	if err := api.CheckKey(o.key); err != nil {
		return usagef("%s", errorText(err))
	}
	if len(args) < 3 {
		return nil
	}
	var err error
	o.cost, err = parseCost(args[2])
	return err
}

// parseCost reads COST.
func parseCost(s string) (int64, error) {
	cost, err := strconv.ParseInt(s, 10, 64)
	if err != nil {
		return 0, usagef("invalid COST %q; use a whole number", s)
	}
	if cost < 1 {
		return 0, usagef("COST must be at least 1, not %d", cost)
	}
	if cost > api.MaxCost {
		return 0, usagef("COST must be at most %d", api.MaxCost)
	}
	return cost, nil
}

// options returns the options for the client.
func (o *takeOptions) options() []client.TakeOption {
	var opts []client.TakeOption
	if o.anonymous {
		opts = append(opts, client.Anonymous())
	}
	if o.requestID != "" {
		opts = append(opts, client.RequestID(string(o.requestID)))
	}
	if o.maxWait > 0 {
		opts = append(opts, client.MaxWait(o.maxWait))
	}
	return opts
}

func newTake(a *app) *cobra.Command {
	var o takeOptions
	cmd := &cobra.Command{
		Use:   "take POLICY KEY [COST]",
		Short: "Take tokens: exit code 0 if allowed, 10 if denied",
		Long: `Take COST tokens (default 1) from the bucket of KEY in POLICY. If the policy has several
limits, the take is charged to all of them or to none.

If the cluster can't decide within --timeout, the policy's on_unavailable decides. If that is
"closed", the command fails: exit code 11 means that nothing was taken, and 12 that tokens may
have been taken.`,
		Example: `  rlstore take demo user:42
  rlstore take demo user:42 5
  rlstore take demo user:42 && ./send-mail.sh
  rlstore take demo user:42 --wait 1m && ./send-mail.sh   # waits for its turn`,
		SuggestFor:  []string{"acquire", "allow", "check", "hit", "limit"},
		Annotations: writes(api.RoleTake),
		Args:        argsBetween(2, 3),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := o.parse(args); err != nil {
				return err
			}
			flag := "--max-wait"
			o.sleep = cmd.Flags().Changed("wait")
			if o.sleep {
				flag = "--wait"
				if cmd.Flags().Changed("max-wait") {
					return usagef("use --wait or --max-wait, not both")
				}
			}
			if o.maxWait < 0 || o.maxWait > api.MaxWait*time.Millisecond {
				return usagef("invalid %s %v; use 0s to 24h", flag, o.maxWait)
			}
			return runTake(cmd, a, &o)
		},
	}
	o.registerVerbose(cmd)
	o.registerAnonymous(cmd)
	cmd.Flags().Var(&o.requestID, "request-id", "`id` that makes retries safe: if you use it again, you get the first result")
	cmd.Flags().DurationVar(&o.maxWait, "max-wait", 0, "like --wait, but return at once, and print how long to wait")
	cmd.Flags().DurationVar(&o.maxWait, "wait", 0, "wait for the tokens if they will be there within this `duration`")
	return cmd
}

// sources say what decided a take, if it was not the log.
var sources = map[string]string{
	api.SourceOverflow: "too many keys, so this one shares a bucket",

	api.SourceLease: "from a lease",
	api.SourceSoft:  "counted locally",
	api.SourceOpen:  "the cluster does not respond; on_unavailable is open",
	api.SourceLocal: "the cluster does not respond; on_unavailable is local",
	api.SourceOff:   "enforcement is off",
}

func runTake(cmd *cobra.Command, a *app, o *takeOptions) error {
	c, err := a.connect(cmd.Context())
	if err != nil {
		return err
	}
	d, err := c.Take(cmd.Context(), o.policy, o.key, o.cost, o.options()...)
	if err != nil {
		return err
	}
	if o.sleep {
		time.Sleep(d.Wait)
		d.Wait = 0
	}
	answer := api.Decision{
		Allowed: d.Allowed, State: apiState(d.State),
		WaitMS: api.Millis(d.Wait), Shadowed: d.Shadowed, Duplicate: d.Duplicate,
	}
	err = a.print(answer, func(w io.Writer) {
		verdict := "denied "
		if d.Allowed {
			verdict = "allowed"
		}
		var notes []string
		if d.Duplicate {
			notes = append(notes, "repeated request id")
		}
		if d.Shadowed {
			notes = append(notes, "enforcement is shadow; otherwise denied")
		}
		if note := sources[d.Source]; note != "" {
			notes = append(notes, note)
		}
		if d.Wait > 0 {
			notes = append(notes, "wait "+describe.Millis(answer.WaitMS)+" first")
		}
		if notes != nil {
			verdict += " (" + strings.Join(notes, "; ") + ")"
		}
		writeState(w, verdict, answer.State, o.verbose)
	})
	if err != nil {
		return fmt.Errorf("the take was decided, but the result could not be printed: %w", err)
	}
	if !d.Allowed {
		return errDenied
	}
	return nil
}

package bucketcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/text/human"
	"github.com/rlstore/rlstore/internal/wire"
)

// bucketOptions holds the arguments and flags of the commands that act on one bucket.
type bucketOptions struct {
	cli.Confirmation
	policy, key string
	cost        int64
	requestID   requestID
	maxWait     time.Duration
	sleep       bool // --wait: sleep until the tokens are available
	verbose     bool
	anonymous   bool
	also        budgets
	priority    bool
}

func (o *bucketOptions) registerAnonymous(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&o.anonymous, "anonymous", false,
		"use the policy's anonymous limits, for keys such as IP addresses")
}

func (o *bucketOptions) registerAlso(cmd *cobra.Command) {
	cmd.Flags().Var(&o.also, "also", "additional budget, as `POLICY=KEY` with the same {tag}; can be repeated")
}

func (o *bucketOptions) registerPriority(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&o.priority, "priority", false, "include the headroom reserved for priority requests")
}

func (o *bucketOptions) registerVerbose(cmd *cobra.Command) {
	cmd.Flags().BoolVarP(&o.verbose, "verbose", "v", false, "also show the policy's revision and the log entry")
}

func (o *bucketOptions) registerRequestID(cmd *cobra.Command) {
	cmd.Flags().Var(&o.requestID, "request-id",
		"`id` that makes retries safe: reusing it returns the original result")
}

// parseArgs reads POLICY KEY [COST].
func (o *bucketOptions) parseArgs(cmd *cobra.Command, args []string) error {
	o.policy, o.key, o.cost = args[0], args[1], 1
	if err := api.CheckKey(o.key); err != nil {
		return cli.InvalidUsage(err)
	}
	if len(args) < 3 {
		return nil
	}
	var err error
	if o.cost, err = human.PaddedInt(args[2]); err != nil {
		return cli.Usagef("invalid COST %q; %s", args[2], human.Advice(err, "use a whole number"))
	}
	if o.cost == 0 && cmd.Name() == "take" {
		return cli.Usagef("cost is 0; it must be at least 1; see what is left with 'rlstore peek'")
	}
	return cli.InvalidUsage(api.CheckCost(o.cost))
}

// chooseKey replaces an IPv6 address with its /64, if that is what the policy knows.
func (o *bucketOptions) chooseKey(ctx context.Context, a *cli.App, c *client.Client) {
	given := o.key
	o.key = a.ChooseKey(given, cli.InPolicy(ctx, c, o.policy))
	if o.key == given || o.anonymous || len(o.also) > 0 {
		return
	}
	if x := o.explain(ctx, a, c); x != nil && !cli.HasRecord(x) {
		o.anonymous = true
		fmt.Fprintln(a.Stderr, "note: this key only has an anonymous bucket in the policy, which implies --anonymous")
	}
}

// explain returns the key's state, and warns if --anonymous has no effect. It returns nil after an error, because
// remarks must not fail the command.
func (o *bucketOptions) explain(ctx context.Context, a *cli.App, c *client.Client) *api.Explanation {
	x, err := c.Explain(ctx, o.policy, o.key, 1, o.options()...)
	if err != nil {
		return nil
	}
	o.warnIfNotAnonymous(a, x.Policy)
	return &x
}

// checkAnonymous is like warnIfNotAnonymous for a result of the Go client, which only repeats the name in the request.
func (o *bucketOptions) checkAnonymous(ctx context.Context, a *cli.App, c *client.Client) {
	if o.anonymous {
		o.explain(ctx, a, c)
	}
}

// warnIfNotAnonymous warns if --anonymous has had no effect. answered is the name of the policy in the response.
func (o *bucketOptions) warnIfNotAnonymous(a *cli.App, answered string) {
	if o.anonymous && len(o.also) == 0 && answered == o.policy {
		fmt.Fprintf(a.Stderr, "warning: --anonymous has no effect, because policy %s has no anonymous limits\n",
			o.policy)
	}
}

func (o *bucketOptions) options() []client.TakeOption {
	var opts []client.TakeOption
	if o.anonymous {
		opts = append(opts, client.Anonymous())
	}
	if o.requestID != "" {
		opts = append(opts, client.RequestID(string(o.requestID)))
	}
	if o.priority {
		opts = append(opts, client.Priority())
	}
	for _, b := range o.also {
		opts = append(opts, client.Also(b.Policy, b.Key))
	}
	return opts
}

// budgets is the value of --also.
type budgets []api.Budget

func (b *budgets) Set(s string) error {
	policy, key, _ := strings.Cut(s, "=") // only the key can have another one
	if policy == "" || key == "" {
		return errors.New("use POLICY=KEY, such as 'team={acme}red'")
	}
	*b = append(*b, api.Budget{Policy: policy, Key: key})
	return cmp.Or(api.CheckKey(key), wire.CheckAlso(len(*b)))
}

func (b *budgets) String() string {
	var texts []string
	for _, budget := range *b {
		texts = append(texts, budget.Policy+"="+budget.Key)
	}
	return strings.Join(texts, " ")
}

func (b *budgets) Type() string { return "stringArray" } // so that shells complete the flag again

// requestID is the value of --request-id. It must not be empty: in a script, that usually
// means an unset variable, and retries would not be safe.
type requestID string

func (id *requestID) Set(s string) error {
	if s == "" {
		return errors.New("it is empty; use 1 to 64 bytes, or leave the flag out")
	}
	*id = requestID(s)
	return api.CheckRequestID(s)
}

func (id *requestID) String() string { return string(*id) }

func (id *requestID) Type() string { return "id" }

package policycmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/policyfiles"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/policy/overrides"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
	"github.com/rlstore/rlstore/internal/policy/warnings"
)

type overrideSetOptions struct {
	cli.EditOptions
	confirmation cli.Confirmation

	files   []string
	network string
	limits  []string
	action  string
	ttl     string
	until   string

	plan, startsOn, then string
}

func newOverrideSet(a *cli.App) *cobra.Command {
	var o overrideSetOptions
	cmd := &cobra.Command{
		Use:   "set POLICY [KEY]",
		Short: "Give keys or a network a plan, a trial, a contract or a boost, or allow, deny or ban them",
		Long: `A key has a plan, which a trial can cover. On top lie changes to named limits: a permanent contract
and temporary boosts. An allow, deny or ban covers all of this and erases nothing. This command
writes one layer, and says which others that has ended.

  --plan            Assigns one of the policy's plans, and ends an allow and a deny. Another plan
                    also ends the trial and the contract, and if it is empty, the boosts too.
  --plan --ttl      Starts a trial, and ends an allow and a deny. With --then, it sets the plan and
                    its successor instead. To downgrade after the paid period, use --until renewal.
  --limit           Adds to the contract, and ends an allow and a deny.
  --limit --ttl     Replaces the boosts of these limits.
  --action          Allows every take without charging it, or denies every take. No other override
                    can replace or bypass a ban.

--until can replace --ttl. Without --starts-on, the key keeps its billing day. A limit looks like
name=burst,rate=500. Omitted fields and other limits follow the plan and the policy, and rate=0
closes the limit. The name is optional if the policy has only one limit.

KEY can be a pattern with a single trailing '*', such as 'vip:*'. --network matches keys that are
addresses or networks within it. A key starts from its narrowest plan or trial, and gets the changes
from there on: the longest pattern, the smallest network, and then the key itself. --tag acme stands
for the pattern '{acme}*', which covers all of that customer's keys, including future ones.

With -f, overrides are read from a YAML file with the fields key or network, limits or action
or plan, starts_on, reason, ttl or until, and then. Separate multiple overrides with "---".
A row of 'override list -o json' is refused unless its key already has the row's lower layers.
With -f and --action, the file is a block list with one address or network per line, in a table
column or in JSON. Comments start with # or ;. An IPv6 address in the list bans its whole /64.

Unless you pass --force, nothing changes if the write probably isn't what you mean, for example if
no caller would match the key, a deny would hide the boost, or a ban covers an exempt network.`,
		Example: `  rlstore policy override set api acme --limit name=burst,rate=500 --ttl 7d
  rlstore policy override set api 'vip:*' --limit rate=1000,per=1s --ttl 24h
  rlstore policy override set api acme --plan pro --starts-on 17
  rlstore policy override set api --tag acme --plan pro
  rlstore policy override set api acme --plan pro --until renewal --then free
  rlstore policy override set api acme --action ban --ttl 30d
  rlstore policy override set api --network 10.0.0.0/8 --action allow
  rlstore policy override set api -f blocklist.txt --action ban --ttl 2d`,
		SuggestFor:  []string{"add", "apply", "ban", "create", "put", "rlstore ban"},
		Annotations: cli.NeedsRole(api.RoleWrite),
		Args:        cli.ArgsBetween(1, 2),
		RunE:        func(cmd *cobra.Command, args []string) error { return runOverrideSet(cmd, a, &o, args) },
	}
	o.Register(cmd)
	cli.RegisterForce(cmd, &o.Force)
	o.confirmation.Register(cmd)
	cmd.Flags().StringArrayVar(&o.limits, "limit", nil,
		"a changed `limit`, such as name=burst,rate=500; can be repeated")
	cmd.Flags().StringVar(&o.action, "action", "", "`action` for every take, instead of --limit: allow, deny or ban")
	cmd.Flags().StringVar(&o.plan, "plan", "", "a `plan` of the policy, instead of --limit")
	cmd.Flags().StringVar(&o.startsOn, "starts-on", "", "with --plan: the key's billing `day` of the month, 1 to 31")
	cmd.Flags().StringVar(&o.then, "then", "", "with --plan and either --ttl or --until: the next `plan`")
	cmd.Flags().StringVar(&o.network, "network", "", "a `network` such as 10.0.0.0/8, instead of KEY")
	cmd.Flags().StringVar(&o.ttl, "ttl", "", "remove the override after this `duration` (default: never)")
	cmd.Flags().StringVar(&o.until, "until", "", "instead of --ttl: a date and `time`, or renewal for the end of the key's billing period")
	cmd.Flags().StringArrayVarP(&o.files, "file", "f", nil,
		"`file` of overrides (or of networks, with --action); - is standard input; can be repeated")
	return cli.AcceptTag(a.AcceptAddress(cmd), "*")
}

func (o *overrideSetOptions) isTemporary() bool { return o.ttl != "" || o.until != "" }

// overrides reads the overrides from the file or from the command line.
func (o *overrideSetOptions) overrides(a *cli.App, args []string,
	parser policydoc.WriteParser) (*packedList, error) {
	if o.files = policyfiles.Distinct(o.files); o.files == nil {
		return packed(o.fromFlags(args, parser))
	}
	if o.plan != "" || o.startsOn != "" || o.then != "" {
		return nil, cli.Usagef("-f can't be combined with --plan, --starts-on or --then; put them in the file")
	}
	namesTarget := len(args) > 1 || o.network != ""
	if namesTarget || len(o.limits) > 0 || o.isTemporary() && o.action == "" {
		return nil, cli.Usagef("-f can't be combined with KEY, --network, --limit, --ttl or --until; put them in the file")
	}
	if o.action != "" {
		return packed(o.fromNetworks(a, parser))
	}
	return o.fromFiles(a, parser)
}

func (o *overrideSetOptions) fromFiles(a *cli.App, parser policydoc.WriteParser) (*packedList, error) {
	all := new(packedList)
	var earlier []rowIndex // for each file
	for _, file := range o.files {
		text, err := readList(a, file)
		if err != nil {
			return nil, err
		}
		name := policyfiles.Name(file)
		var list packedList
		var repeated error
		errs := parser.ParseEach(text, func(override api.Override) {
			list.add(override)
			id := override.ID()
			if i := slices.IndexFunc(earlier, func(x rowIndex) bool { return x.get(id) != nil }); i >= 0 {
				repeated = cmp.Or(repeated, fmt.Errorf("nothing was changed, because the %s is in both %s and %s; "+
					"remove one", describe.Subject(id), policyfiles.Name(o.files[i]), name))
			}
		})
		if len(errs) > 0 {
			if networks, _, _ := policydoc.ParseNetworks(text); networks != nil {
				return nil, cli.Usagef("%s is a list of networks; say what to do with them, as in --action ban. "+
					"For plans, write each row as: - {network: 192.0.2.7, plan: pro}", name)
			}
			policyfiles.PrintErrors(a, file, errs)
			return nil, errFileHasErrors
		}
		if repeated != nil {
			return nil, repeated
		}
		all.rows, earlier = append(all.rows, list.rows...), append(earlier, list.index())
	}
	return all, nil
}

var errFileHasErrors = errors.New("nothing was changed, because the file has errors")

// fromNetworks gives each network of a list the override that the flags describe.
func (o *overrideSetOptions) fromNetworks(a *cli.App, parser policydoc.WriteParser) ([]api.Override, error) {
	networks, _, err := readNetworks(a, o.files, o.action, func(text []byte) (bool, error) {
		if parser.ParseEach(text, func(api.Override) {}) == nil {
			return false, cli.Usagef("-f can't be combined with --action for a file of overrides; put it in the file")
		}
		return false, nil
	})
	if err != nil {
		return nil, err
	}
	o.network = networks[0]
	list, err := o.fromFlags(nil, policydoc.WriteParser{Policy: parser.Policy})
	if err != nil {
		return nil, err
	}
	list = slices.Repeat(list, len(networks))
	for i, network := range networks {
		list[i].Network = network
	}
	return list, nil
}

// fromFlags builds a single override from KEY and the flags.
func (o *overrideSetOptions) fromFlags(args []string, parser policydoc.WriteParser) ([]api.Override, error) {
	switch {
	case len(args) < 2 && o.network == "":
		return nil, cli.Usagef("missing KEY and --limit, or -f FILE")
	case len(args) > 1 && !utf8.ValidString(args[1]): // JSON would turn it into another key
		return nil, cli.Usagef("KEY is not valid UTF-8")
	case o.startsOn != "" && o.plan == "":
		return nil, cli.Usagef("--starts-on needs --plan; with --limit, use the field starts_on")
	case o.then != "" && (o.plan == "" || !o.isTemporary()):
		return nil, cli.Usagef("--then needs --plan and --ttl or --until, as in --plan pro --until renewal --then free")
	case len(o.limits) == 0 && o.action == "" && o.plan == "":
		return nil, cli.Usagef("missing --limit, such as --limit rate=100,per=1s, or --action or --plan")
	}
	// Turn the flags into a document, so that the same rules and errors apply.
	var limits []map[string]any
	for _, text := range o.limits {
		limit, err := parseLimitFlag(text)
		if err != nil {
			return nil, err
		}
		limits = append(limits, limit)
	}
	doc := map[string]any{"reason": o.Reason}
	if len(args) > 1 {
		doc["key"] = args[1]
	}
	if len(limits) > 0 {
		doc["limits"] = limits
	}
	if o.then != "" {
		doc["then"] = map[string]string{"plan": o.then}
	}
	for field, value := range map[string]string{
		"network": o.network, "action": o.action, "ttl": o.ttl, "until": o.until, "plan": o.plan, "starts_on": o.startsOn,
	} {
		if value != "" {
			doc[field] = value
		}
	}
	encoded, _ := json.Marshal(doc) // only strings and numbers
	override, errs := parser.Parse(encoded)
	if len(errs) > 0 {
		var text []string
		for _, e := range errs {
			text = append(text, e.Path+": "+e.Message)
		}
		return nil, cli.Usagef("%s", strings.Join(text, "\n"))
	}
	return []api.Override{override}, nil
}

// limitField matches a field of --limit and the comma after it. A comma before a digit belongs to the value, so that
// rate=1,000 gets advice about the number.
var limitField = regexp.MustCompile(`(?:[^,]|,\d)*,`)

// parseLimitFlag returns the fields of a value such as "rate=100,per=1s".
func parseLimitFlag(text string) (map[string]any, error) {
	fields := map[string]any{}
	for _, field := range limitField.FindAllString(text+",", -1) {
		name, value, ok := strings.Cut(strings.TrimSuffix(field, ","), "=")
		name, value = strings.Trim(name, " "), strings.Trim(value, " ")
		if !ok {
			return nil, cli.Usagef("invalid --limit %q; use fields such as rate=100,per=1s", text)
		}
		if fields[name] != nil {
			return nil, cli.Usagef("invalid --limit %q: duplicate field %s", text, name)
		}
		fields[name] = value
		if n, err := strconv.ParseInt(value, 10, 64); err == nil && name != "name" && name != "unit" {
			fields[name] = n
		}
	}
	return fields, nil
}

func runOverrideSet(cmd *cobra.Command, a *cli.App, o *overrideSetOptions, args []string) error {
	_, namesAnonymous := api.CutAnonymous(args[0])
	args[0] = policyOfOverrides(a, args[0])
	connect := sync.OnceValues(func() (*client.Client, error) { return a.Connect(cmd.Context()) })
	var lookupErr error
	lookUpPolicy := sync.OnceValue(func() *api.Policy { // most mistakes are reported without a cluster
		var p api.Policy
		c, err := connect()
		if lookupErr = err; err == nil {
			p, lookupErr = c.Policy(cmd.Context(), args[0])
		}
		return &p
	})
	explain := func(id api.OverrideID) *api.Explanation { // an unnamed change may mean the only limit of an older list
		var x api.Explanation
		if c, err := connect(); err == nil {
			part := policydoc.PartsFor(lookUpPolicy(), id)[0]
			x, _ = c.Explain(cmd.Context(), part.Name, cmp.Or(id.Key, id.Network), 1) // the checks report an error
		}
		return &x
	}
	all, err := o.overrides(a, args, policydoc.WriteParser{Policy: lookUpPolicy, Explain: explain})
	if err != nil {
		return err
	}
	for override := range unpacked(all.rows) {
		if namesAnonymous && !overrides.NamesAddresses(&override) {
			return cli.Usagef("an override can't be for anonymous takes alone; to include the other callers, write %q, "+
				"or else edit the policy's section anonymous", args[0])
		}
		if err == nil && override.Plan != "" && len(all.rows) > 1 { // don't store half of a file that can't work
			if problem := policy.CheckOverrideFits(lookUpPolicy(), &override, header.Newest); problem != nil {
				err = fmt.Errorf("nothing was changed: override %s: %s", override.ID(), problem.Detail)
			}
		}
	}
	if err = cmp.Or(lookupErr, err); err != nil {
		return err
	}
	c, err := connect()
	if err != nil {
		return err
	}
	if len(args) > 1 {
		a.WarnIfSecret(cmd.Context(), c, args[0], args[1])
	}
	if len(o.limits) > 0 && len(args) > 1 {
		all.rows[0].name = a.ChooseKey(all.rows[0].name, cli.InPolicy(cmd.Context(), c, args[0]))
	}
	load := overrideLoad{app: a, client: c, policy: args[0], options: o.EditOptions, list: all}
	current, _ := c.Policy(cmd.Context(), args[0]) // the warnings that need its limits can be left out
	current.Name = args[0]
	list, positions, neighbors, readErr := lookUpNeighbors(cmd.Context(), c, &current, all)
	changes := lookUpChanges(cmd.Context(), c, args[0], list, neighbors)
	if current.Limits != nil { // otherwise, the write itself says what is wrong
		if readErr == nil {
			err = checkOverrides(cmd.Context(), c, &current, list, neighbors, o.Force)
		} else if !o.Force {
			err = readErr
		}
	}
	if err != nil {
		return err
	}
	if err := confirmLosses(a, &o.confirmation, exemptionWarning(args[0], list, neighbors)); err != nil {
		return err
	}
	loadErr := load.run(cmd.Context()) // the overrides stored before it are still printed
	done, _ := slices.BinarySearch(positions, load.done)
	changes = changes[:done]
	for i := range load.stored {
		changes[i].Stored = &load.stored[i]
	}
	if len(changes) > maxSinglePuts || slices.ContainsFunc(changes, deniesMany) {
		noteNeighbors(cmd.Context(), c, changes, afterWrites(neighbors, list[:done]))
	}
	isByAuthor := func(layer *api.Override) bool { return layer.Author == o.Author }
	if len(load.stored) > 0 && o.Author != "" && firstLayer(&load.stored[0], isByAuthor) == nil {
		fmt.Fprintln(a.Stderr, "note: --author has no effect, because the history names the access token")
	}
	warnAboutOverrides(a.Stderr, &current, changes)
	load.warnAboutEnded()
	return errors.Join(loadErr, load.print(cmd.Context()))
}

// lookUpChanges pairs overrides with those that they replace, and with the bans above them. That is only for warnings,
// so it ignores errors. For a long list, it uses only stored.
func lookUpChanges(ctx context.Context, c *client.Client, policy string, list, stored []api.Override) []warnings.Change {
	changes := make([]warnings.Change, len(list))
	lookUp, index := len(list) <= maxSinglePuts, byID(stored)
	for i := range list {
		o := &list[i]
		changes[i] = warnings.Change{ID: o.ID(), New: o, Old: index[o.ID()]}
		if !lookUp || overrides.IsBan(o) {
			continue
		}
		x, err := c.Explain(ctx, policy, cmp.Or(o.Key, o.Network), 1)
		lookUp = err == nil
		changes[i].Learn(&x)
	}
	return changes
}

// afterWrites returns the overrides and bans of a policy after some have been written.
func afterWrites(stored, written []api.Override) []api.Override {
	index := byID(written)
	isReplaced := func(o api.Override) bool { return index[o.ID()] != nil }
	return append(slices.DeleteFunc(slices.Clone(stored), isReplaced), written...)
}

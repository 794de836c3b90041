package main

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/httpapi"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire/formats"
	"github.com/rlstore/rlstore/limiter"
	"github.com/rlstore/rlstore/limiter/guard"
	"github.com/rlstore/rlstore/limiter/memnode"
	"github.com/rlstore/rlstore/limiter/usage"
)

const (
	soldLimits = "limits: [{name: burst, rate: 100, per: 1s}, {name: quota, rate: 1000, per: month}]"
	soldPlans  = "plans: {pro: [{name: quota, rate: 5000}], max: [{name: burst, rate: 900}]}"
)

// agedStore is a node in memory, whose catalog a test can fill as earlier releases did.
type agedStore struct {
	*memnode.Node
	t   *testing.T
	url string
}

func newAgedStore(t *testing.T, format uint8) *agedStore {
	node, err := memnode.New(memnode.Config{Shards: 1, Now: time.Now, Format: format})
	testutil.Must(t, err)
	logger := slog.New(slog.DiscardHandler)
	l := limiter.New(limiter.Config{Catalog: node, Shards: node, Logger: logger})
	t.Cleanup(l.Close)
	site := httptest.NewServer(httpapi.New(httpapi.Config{
		Limiter: l, Catalog: node, Now: time.Now, Cluster: node.Cluster, Guard: guard.New(node, nil), Logger: logger,
		Usage: usage.NewReporter(node, l.CollectSpent), Metrics: prometheus.NewRegistry(),
	}))
	t.Cleanup(site.Close)
	return &agedStore{node, t, site.URL}
}

func (s *agedStore) parse(name, doc string) api.Policy {
	s.t.Helper()
	p, errs := policydoc.Parse([]byte("{"+doc+"}"), name)
	if errs != nil {
		s.t.Fatal(errs)
	}
	return p
}

func (s *agedStore) mustChange(cmd catalogfsm.Command) {
	s.t.Helper()
	_, err := s.Change(cmd)
	testutil.Must(s.t, err)
}

// run runs a policy command, and returns its exit code and its two outputs.
func (s *agedStore) run(input, command string) (code int, stdout, stderr string) {
	a, out, errs := newTestApp(map[string]string{"RLSTORE_ENDPOINTS": s.url, "RLSTORE_TIMEOUT": "1m"})
	a.Stdin = strings.NewReader(input)
	return a.Run(newRoot(a), strings.Fields("policy "+command)), out.String(), errs.String()
}

func (s *agedStore) mustRun(input, command string) string {
	s.t.Helper()
	code, stdout, stderr := s.run(input, command)
	if code != 0 {
		s.t.Fatalf("%s: exit code %d:\n%s%s\nfor the input:\n%s", command, code, stdout, stderr, input)
	}
	return stdout
}

// addRandomLayers gives a key of the policy api some layers, and returns the flags of those that were accepted.
func (s *agedStore) addRandomLayers(rng *rand.Rand, key string) (steps []string) {
	for range rng.IntN(4) {
		flags := pick(rng, "--plan pro", "--plan max --starts-on 17", "--plan max --ttl 9d",
			"--plan pro --ttl 9d --then max", "--limit name=quota,rate=9000", "--limit name=burst,rate=700",
			"--limit name=burst,rate=800 --ttl 9d", "--action deny", "--action allow", "--action deny --ttl 9d")
		if code, _, _ := s.run("", "override set api "+key+" --force --yes "+flags); code == 0 {
			steps = append(steps, flags)
		}
	}
	return steps
}

// termsOf describes a key's layers and the limits that result, without their owners and times.
func (s *agedStore) termsOf(policy, key string) string {
	var x api.Explanation
	s.CatalogView().Policy(policy).ExplainLayers(key, false, s.CatalogTime(), &x)
	var layers []string
	for _, l := range x.Layers {
		o := l.Override
		layers = append(layers, fmt.Sprint(o.Kind, " ", o.Plan, o.Action, " ", o.StartsOn, " ", o.ExpiresInMS > 0))
	}
	limits, _ := json.Marshal(api.PlainLimits(x.Terms))
	return fmt.Sprintf("%q %s", layers, limits)
}

func TestApplyingAnUnchangedExportChangesNothing(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	s := newAgedStore(t, formats.Terms.Since()-1)
	s.mustChange(catalogfsm.Command{PutPolicy: &catalogfsm.PutPolicy{Policy: s.parse("api", soldLimits+", "+soldPlans)}})
	history := map[string][]string{}
	for i := range 200 {
		key := fmt.Sprint("k", i)
		history[key] = nil
		list := pick(rng, "", "", "{name: burst, rate: 300, per: 1s}, {name: quota, rate: 3000, per: month}",
			"{name: burst, rate: 300, per: 1s}", "{name: other, rate: 5, per: 1m}")
		if list != "" {
			o := api.Override{Key: key, Limits: s.parse("api", "limits: ["+list+"]").Limits}
			o.FromFile = len(o.Limits) < 2 || rng.IntN(3) == 0 // otherwise, a list that omits limits is refused
			s.mustChange(catalogfsm.Command{PutOverride: &catalogfsm.PutOverride{Policy: "api", Override: o}})
			history[key] = []string{fmt.Sprint(list, " from a file: ", o.FromFile)}
		}
	}
	s.mustChange(catalogfsm.Command{SetFormat: &catalogfsm.SetFormat{Format: header.Newest, Secret: make([]byte, 16)}})
	before := map[string]string{}
	for i := range len(history) {
		key := fmt.Sprint("k", i)
		history[key] = append(history[key], s.addRandomLayers(rng, key)...)
		before[key] = s.termsOf("api", key)
	}
	for range 2 { // the first round makes the file the owner of its entries
		s.mustRun(s.mustRun("", "get api --overrides"), "apply -f -")
		for key, want := range before {
			testutil.Equal(t, fmt.Sprintf("%s after %q", key, history[key]), s.termsOf("api", key), want)
		}
	}
}

// storeWithList returns a finalized store whose key k has a list from format 10.
func storeWithList(t *testing.T, list string, isFromFile bool) *agedStore {
	s := newAgedStore(t, formats.Terms.Since()-1)
	p := s.parse("api", soldLimits+", "+soldPlans)
	s.mustChange(catalogfsm.Command{PutPolicy: &catalogfsm.PutPolicy{Policy: p}})
	o := api.Override{Key: "k", Limits: s.parse("api", "limits: ["+list+"]").Limits, FromFile: isFromFile}
	s.mustChange(catalogfsm.Command{PutOverride: &catalogfsm.PutOverride{Policy: "api", Override: o}})
	s.mustChange(catalogfsm.Command{SetFormat: &catalogfsm.SetFormat{Format: header.Newest, Secret: make([]byte, 16)}})
	return s
}

func TestAnExportedListThatOmitsLimitsIsRefusedInsteadOfChanged(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	for range 40 {
		list := pick(rng, "{name: burst, rate: 300, per: 1s}", "{name: other, rate: 300, per: 1m}")
		s := storeWithList(t, list, false)
		exported := s.mustRun("", "get api --overrides")
		testutil.Contains(t, "the export", exported, "rate: 300")
		code, _, stderr := s.run(exported, "apply -f -")
		testutil.Equal(t, "the exit code", code, cli.ExitFailed)
		testutil.Contains(t, "the refusal", stderr, "list each limit in the entry")

		steps := s.addRandomLayers(rng, "k")
		before := s.termsOf("api", "k")
		s.run(s.mustRun("", "get api --overrides"), "apply -f -")
		testutil.Equal(t, fmt.Sprintf("%s after %q", list, steps), s.termsOf("api", "k"), before)
	}
}

func TestAnEntryReplacesTheListThatItOnceBecameWithTheSameLimits(t *testing.T) {
	t.Parallel()
	s := storeWithList(t, "{name: burst, rate: 300, per: 1s}, {name: quota, rate: 1000, per: month}", true)
	const file = "{name: api, " + soldLimits + ", " + soldPlans +
		", overrides: [{key: k, limits: [{name: burst, rate: 300}]}]}"
	before := s.termsOf("api", "k")
	testutil.Contains(t, "the first apply", s.mustRun(file, "apply -f -"), "1 changed")
	testutil.Equal(t, "the terms", s.termsOf("api", "k"), before)
	s.mustRun(file, "diff -f -")
}

func TestAListedStackIsCopiedWholeOrRefused(t *testing.T) {
	t.Parallel()
	rng, s := rand.New(rand.NewPCG(testutil.Seed(t), 0)), newAgedStore(t, header.Newest)
	for _, name := range []string{"api", "copy"} {
		s.mustRun("{name: "+name+", "+soldLimits+", "+soldPlans+"}", "apply -f -")
	}
	for i := range 100 {
		s.addRandomLayers(rng, fmt.Sprint("k", i))
		if i%2 == 0 { // other terms are no substitute
			s.mustRun("", fmt.Sprint("override set copy --plan pro --starts-on 3 k", i))
		}
	}
	var listing struct{ Overrides []json.RawMessage }
	testutil.Must(t, json.Unmarshal([]byte(s.mustRun("", "override list api -o json")), &listing))
	copied := 0
	for _, row := range listing.Overrides {
		var o api.Override
		testutil.Must(t, json.Unmarshal(row, &o))
		original, before := s.termsOf("api", o.Key), s.termsOf("copy", o.Key)
		code, _, stderr := s.run(string(row), "override set copy -f - --force --yes")
		if code != 0 {
			testutil.Equal(t, "the terms after "+stderr, s.termsOf("copy", o.Key), before)
		} else if o.Then != nil || strings.HasPrefix(before, "[]") {
			testutil.Equal(t, "the copy of "+string(row), s.termsOf("copy", o.Key), original)
			copied++
		}
		if o.ExpiresInMS == 0 { // its own policy has the lower layers
			s.mustRun(string(row), "override set api -f - --force --yes")
			testutil.Equal(t, "the original after "+string(row), s.termsOf("api", o.Key), original)
		}
	}
	testutil.Between(t, "the copied rows", copied, 1, len(listing.Overrides)-1)
}

func TestNoFieldOfAnEntryIsIgnored(t *testing.T) {
	t.Parallel()
	s := newAgedStore(t, header.Newest)
	const policy = "name: api, " + soldLimits + ", " + soldPlans
	s.mustRun("{"+policy+"}", "apply -f -")
	for field, entry := range map[string]string{
		"then":      "{key: k, action: deny, revision: 3, then: {key: k, plan: pro, revision: 2}}",
		"starts_on": "{key: k, action: deny, revision: 3, starts_on: 17}",
		"kind":      "{key: k, plan: pro, kind: trial}",
		"author":    "{key: k, plan: pro, author: ann}",
	} {
		for command, input := range map[string]string{
			"override set api -f -": entry, "apply -f -": "{" + policy + ", overrides: [" + entry + "]}",
		} {
			code, _, stderr := s.run(input, command)
			testutil.Equal(t, command+" fails for "+field, code != 0, true)
			testutil.Contains(t, command, stderr, "stdin:1: ", field+`: for "k", `)
		}
	}
}

func TestDiffReportsOutdatedTimeZoneRules(t *testing.T) {
	t.Parallel()
	s := newAgedStore(t, header.Newest)
	const doc = "name: api, time_zone: Europe/Berlin, " + soldLimits
	for _, tt := range []struct {
		rulesOf    string
		isOutdated bool
	}{{"Europe/Berlin", false}, {"Africa/Lagos", true}} { // Lagos has Berlin's winter time all year
		p := s.parse("api", doc)
		p.ZoneRules, _ = policydoc.ZoneRules(tt.rulesOf, time.Now().AddDate(-3, 0, 0))
		s.mustChange(catalogfsm.Command{PutPolicy: &catalogfsm.PutPolicy{Policy: p}})
		code, _, stderr := s.run("{"+doc+"}", "diff -f -")
		testutil.Equal(t, "the exit code", code, 0)
		testutil.Equal(t, "a warning in "+stderr, strings.Contains(stderr, "time zone Europe/Berlin"), tt.isOutdated)
	}
	s.mustRun("{"+doc+"}", "apply -f -")
	_, _, stderr := s.run("{"+doc+"}", "diff -f -")
	testutil.Equal(t, "the warnings after apply", stderr, "")
}

func TestADenyOfATagWarnsAboutKeysWithPlansUntilTheClusterIsFinalized(t *testing.T) {
	t.Parallel()
	for _, format := range []uint8{formats.TagDenies.Since() - 1, formats.TagDenies.Since()} {
		s := newAgedStore(t, format)
		s.mustRun("{name: api, "+soldLimits+", "+soldPlans+"}", "apply -f -")
		s.mustRun("", "override set api {acme}k --plan pro")
		_, _, stderr := s.run("", "override set api --tag acme --action deny")
		testutil.Equal(t, "a warning in "+stderr, strings.Contains(stderr, "doesn't cover"), !formats.TagDenies.In(format))
	}
}

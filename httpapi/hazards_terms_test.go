package httpapi

import (
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func putFields(fields string) string { return `PUT /overrides {` + fields + `}` }

func shopWith(old, next string) string { return "PUT  " + strings.Replace(shopPolicy, old, next, 1) }

func TestEditsThatWouldSurpriseACustomerNeedForce(t *testing.T) {
	const (
		extra   = `{"name":"extra","rate":5,"per":"1m"}`
		capped  = `"key":"k","limits":[{"name":"month","rate":900,"per":"month"}]`
		boost   = `"key":"k","ttl":"1h",` + raiseBurst
		trial   = `"plan":"metered","ttl":"1h"`
		leaving = trial + `,"then":{"plan":"free"}`
		brief   = `"ttl":"1h",` + raiseBurst
	)
	key := func(fields string) string { return putFields(`"key":"k",` + fields) }
	tag := func(fields string) string { return putFields(`"key":"{acme}*",` + fields) }
	bill := func(fields string) string { return putFields(`"key":"{acme}",` + fields) }
	member := func(fields string) string { return putFields(`"key":"{acme}k1",` + fields) }
	burstWith := func(fields string) string { return `"limits":[{"name":"burst",` + fields + `}]` }
	metered, pro, deny := key(`"plan":"metered"`), `"plan":"pro"`, `"action":"deny"`
	slower, withOverage := shopWith(`"1s"`, `"1m"`), shopWith(`"keep":12`, `"keep":12,"overage":true`)
	for name, c := range map[string]struct {
		edits  []string // only the last may be refused
		advice string   // "" if it is routine
	}{
		"an added limit":         {[]string{key(`"limits":[` + extra + `]`)}, "in addition to burst and month"},
		"an unnamed added limit": {[]string{key(`"limits":[{"rate":5,"per":"1s"}]`)}, "use its name"},
		"an added limit with the others": {[]string{key(strings.Replace(allLimits, "[", "["+extra+",", 1)),
			key(`"limits":[{"name":"extra","rate":6}]`)}, ""},

		"a period without overage": {[]string{metered, putFields(capped)}, "add overage: true or overage: false"},
		"rate 0 without overage":   {[]string{metered, key(`"limits":[{"name":"month","rate":0}]`)}, "has overage"},
		"only a rate":              {[]string{metered, key(`"limits":[{"name":"month","rate":900}]`)}, ""},
		"a plan without overage":   {[]string{key(pro), putFields(capped)}, ""},

		"another period under a contract": {[]string{key(raiseBurst), slower}, "contract names it, in the override k"},
		"a rename under a contract":       {[]string{key(raiseBurst), shopWith(`"burst",`, `"b",`)}, `limit "burst"`},
		"another rate under a contract":   {[]string{key(raiseBurst), shopWith(`"rate":10,`, `"rate":11,`)}, ""},
		"another period under a boost":    {[]string{putFields(boost), slower}, "a boost or a contract names it"},
		"another rate under a boost":      {[]string{putFields(boost), shopWith(`"rate":10,`, `"rate":11,`)}, ""},

		"a trial under a suspension":    {[]string{key(pro), key(deny), key(trial)}, "in the billing service"},
		"a contract under a suspension": {[]string{tag(pro), tag(deny), tag(raiseBurst)}, "--action deny"},
		"a trial under a suspension with a downgrade": {[]string{key(leaving), key(deny),
			key(trial)}, "the trial would lift the deny"},
		"a trial under an exempted suspension": {[]string{key(pro), key(deny), key(`"action":"allow","ttl":"1h"`),
			key(trial)}, "the trial would lift the deny"},
		"a trial of a denied key of a paying tag": {[]string{tag(pro), member(deny), member(trial)}, "lift the deny"},
		"a trial under a denied contract on an empty plan": {[]string{key(`"plan":"free"`), key(raiseBurst), key(deny),
			key(trial)}, "lift the deny"},
		"a trial under a denied empty plan":   {[]string{key(`"plan":"free"`), key(deny), key(trial)}, ""},
		"a trial under a temporary deny":      {[]string{key(pro), key(deny + `,"ttl":"1h"`), key(trial)}, ""},
		"a trial under a deny without a plan": {[]string{key(deny), key(trial)}, ""},
		"a file's contract under a suspension": {[]string{key(pro), key(deny),
			key(`"from_file":true,` + raiseBurst)}, ""},
		"a downgrade under a suspension": {[]string{key(pro), key(deny), key(leaving)}, ""},

		"a raise for a key of a tag":        {[]string{tag(pro), member(raiseBurst)}, "give the contract to {acme}*"},
		"a larger burst for a key of a tag": {[]string{tag(pro), member(burstWith(`"burst":5000`))}, "keep this raise"},
		"a shorter period for a key of a tag": {[]string{tag(pro), member(burstWith(`"rate":5,"per":"1ms"`))},
			"keep this raise"},
		"a file's raise for a key of a tag": {[]string{tag(pro), member(`"from_file":true,` + raiseBurst)}, ""},
		"less of a raise for a key of a tag": {[]string{member(burstWith(`"burst":5000`)), tag(pro),
			member(burstWith(`"burst":2000`))}, ""},
		"a raise beneath a boost of a key of a tag": {[]string{tag(pro), member(brief), member(raiseBurst)},
			"keep this raise"},
		"a raise beneath a boost of the tag": {[]string{tag(pro), tag(brief), member(raiseBurst)}, "keep this raise"},
		"a cap for a key of a tag":           {[]string{tag(pro), member(burstWith(`"rate":5`))}, ""},
		"a cap under a tag's trial": {[]string{tag(`"plan":"free"`), tag(pro + `,"ttl":"1h"`),
			member(`"limits":[{"name":"month","rate":200}]`)}, ""},
		"a cap before a tag's downgrade": {[]string{tag(pro + `,"ttl":"1h","then":{"plan":"free"}`),
			member(`"limits":[{"name":"month","rate":200}]`)}, ""},
		"a raise for a key of a tag on an empty plan": {[]string{tag(`"plan":"free"`), member(raiseBurst)}, ""},
		"a raise above a tag's contract on an empty plan": {[]string{tag(`"plan":"free"`), tag(raiseBurst),
			member(burstWith(`"burst":5000`))}, "keep this raise"},
		"a boost for a key of a tag":      {[]string{tag(pro), member(brief)}, ""},
		"a raise for a key with a plan":   {[]string{tag(pro), member(pro), member(raiseBurst)}, ""},
		"a raise for a key of a free tag": {[]string{tag(raiseBurst), member(burstWith(`"rate":5000`))}, ""},
		"a raise under another prefix":    {[]string{putFields(`"key":"k*",` + pro), key(raiseBurst)}, ""},
		"a boost under the deny of a tag": {[]string{member(pro), tag(deny), member(brief)}, "no effect"},

		"a boost under a deny":        {[]string{key(deny), putFields(boost)}, "--action deny"},
		"a boost under an allow":      {[]string{key(`"action":"allow"`), putFields(boost)}, "--action allow"},
		"a boost under a wider deny":  {[]string{putFields(`"key":"k*",` + deny), putFields(boost)}, "no effect"},
		"a boost under a wider allow": {[]string{putFields(`"key":"k*","action":"allow"`), putFields(boost)}, ""},
		"a repeated boost":            {[]string{putFields(boost), key(deny), putFields(boost)}, ""},
		"a payment under a deny":      {[]string{key(deny), key(pro)}, ""},

		"a key beside its tag":   {[]string{tag(pro), bill(pro)}, "write to {acme}* instead"},
		"a tag beside its key":   {[]string{bill(raiseBurst), tag(pro)}, "write to {acme} instead"},
		"a boost beside its tag": {[]string{tag(pro), bill(`"ttl":"1h",` + raiseBurst), bill(deny)}, ""},
		"a move to the tag": {[]string{bill(pro),
			`PATCH /overrides {"delete":[{"key":"{acme}","kind":"plan"}],"put":[{"key":"{acme}*",` + pro + `}]}`}, ""},
		"a move that leaves the plan": {[]string{bill(pro),
			`PATCH /overrides {"delete":[{"key":"{acme}","kind":"boost"}],"put":[{"key":"{acme}*",` + pro + `}]}`},
			"already has plan pro"},

		"overage without the plans": {[]string{withOverage}, "keys on closed, free and pro would stop"},
		"overage with the plans": {[]string{strings.Replace(withOverage, shopPlans,
			`"plans":{"pro":[{"name":"month","rate":300,"overage":true}]}`, 1)}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			s := openShop(t, newTestNode(t), shopPolicy)
			last := c.edits[len(c.edits)-1]
			for _, edit := range c.edits[:len(c.edits)-1] {
				testutil.Between(t, edit, s.edit(edit, "").StatusCode, 200, 204)
			}
			if c.advice != "" {
				revision := s.CatalogView().Revision
				wantProblem(t, s.edit(last, ""), api.NeedsForce, c.advice)
				testutil.Equal(t, "the catalog's revision", s.CatalogView().Revision, revision)
				testutil.Between(t, "the forced edit", s.edit(last, "?force=true").StatusCode, 200, 204)
			}
			if r := s.edit(last, ""); r.StatusCode > 204 {
				t.Error(r.body)
			}
		})
	}
}

func TestAChangeThatKeepsAShortBilledPeriodNeedsNoForce(t *testing.T) {
	s := openShop(t, newTestNode(t), `{"limits":[{"algorithm":"fixed_window","rate":900,"per":"15m","keep":96}]}`)
	s.write(`"limits":[{"rate":3000}]`, `"limits":[{"rate":4000,"per":"15m"}]`)
	s.wantLimits("k", "default 4000")
	wantProblem(t, s.try(`"limits":[{"rate":4000,"per":"1m"}]`), api.NeedsForce, "another period")
}

func TestAFileCanChangeAPeriodInThePolicyAndInItsContract(t *testing.T) {
	const daily = `"algorithm":"fixed_window","per":"24h"`
	s := openShop(t, newTestNode(t), shopPolicy)
	s.write(`"from_file":true,` + allLimits)
	wantResponse(t, s.edit(shopWith(`"per":"month"`, daily), "?force=true"), 200)
	s.write(`"from_file":true,` + strings.Replace(allLimits, `"per":"month"`, daily, 1))
}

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
		extra  = `{"name":"extra","rate":5,"per":"1m"}`
		capped = `"key":"k","limits":[{"name":"month","rate":900,"per":"month"}]`
		boost  = `"key":"k","ttl":"1h",` + raiseBurst
	)
	key := func(fields string) string { return putFields(`"key":"k",` + fields) }
	tag := func(fields string) string { return putFields(`"key":"{acme}*",` + fields) }
	bill := func(fields string) string { return putFields(`"key":"{acme}",` + fields) }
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
		"another period under a boost":    {[]string{putFields(boost), slower}, ""},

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

func TestAFileCanChangeAPeriodInThePolicyAndInItsContract(t *testing.T) {
	const daily = `"algorithm":"fixed_window","per":"24h"`
	s := openShop(t, newTestNode(t), shopPolicy)
	s.write(`"from_file":true,` + allLimits)
	wantResponse(t, s.edit(shopWith(`"per":"month"`, daily), "?force=true"), 200)
	s.write(`"from_file":true,` + strings.Replace(allLimits, `"per":"month"`, daily, 1))
}

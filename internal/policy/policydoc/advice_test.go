package policydoc

import (
	"strings"
	"testing"
)

func TestMistakesInAFileAreNamed(t *testing.T) {
	const two = "name: a\nlimits:\n  - name: second\n    rate: 1\n    per: 1s\n"
	const plan = two + "plans:\n  pro:\n    - "
	for _, tt := range []struct{ file, want string }{
		{two + "    name: day\n    rate: 9\n    per: 24h\n", "6 limits[0].name: duplicate field; begin each item"},
		{two + "  name: day\n  rate: 9\n  per: 24h\n", "with a dash"},
		{"name: a\nlimits:\n  - {rate: 1, per: 1s}\n  {rate: 9, per: 24h}\n", "with a dash"},
		{two + "name: b\n", "6 name: duplicate field; remove one of them"},
		{two + "overrides:\n  - action: deny\n    key: {acme}ann\n", `8 : put quotes around "{acme}ann"`},
		{two + "overrides: [{key: {acme}*, action: deny}]\n", `6 : put quotes around "{acme}*"`},
		{two + "overrides:\n  - {key: {acme}, action: deny}\n", `quotes, as in "{acme}"`},
		{plan + "rate: unlimited\n", "{rate: 1000000000, burst: 1000000000}. The rate 0 denies every take"},
		{plan + "rate: -1\n", "{rate: 1000000000, burst: 1000000000}. The rate 0 denies every take"},
		{two + "overrides: [{key: k, limits: [{rate: -1, per: 1s}]}]\n", "use the action allow"},
	} {
		if _, errs := ParseAll([]byte(tt.file)); !strings.Contains(formatErrors(errs), tt.want) {
			t.Errorf("%s\nwant %s, got\n%s", tt.file, tt.want, formatErrors(errs))
		}
	}
	if _, errs := ParseAll([]byte(plan + "{rate: 1000000000, burst: 1000000000}\n")); errs != nil {
		t.Errorf("the rate that the advice names is refused: %s", formatErrors(errs))
	}
}

func TestATableOfOverridesGetsAFormThatLoads(t *testing.T) {
	const form = `- {key: "acme", plan: pro}`
	for _, file := range []string{
		"key,plan\nacme,pro\n", "acme,pro\n", "\ufeffkey;plan\r\nacme;pro\r\n", "key\tplan\nacme\tpro\n",
		"\"key\",\"plan\"\n\"acme\",\"pro\"\n", "Customers\n\nkey,plan\n{acme}ann,pro\n",
	} {
		if _, errs := parseOverrides([]byte(file)); !strings.Contains(formatErrors(errs), form) {
			t.Errorf("%q: got\n%s", file, formatErrors(errs))
		}
	}
	if _, errs := parseOverrides([]byte(form)); errs != nil {
		t.Errorf("the form is refused: %s", formatErrors(errs))
	}
}

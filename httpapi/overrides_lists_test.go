package httpapi

import (
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// openUpgradedShop returns a shop whose overrides were stored in format 10, where limits are a complete list.
func openUpgradedShop(t *testing.T, doc string, overrides ...api.Override) shop {
	s := openShop(t, newNodeInFormat(t, formats.Terms.Since()-1), doc)
	for _, o := range overrides {
		s.mustChange(catalogfsm.Command{PutOverride: &catalogfsm.PutOverride{Policy: "p", Override: o}})
	}
	s.mustChange(catalogfsm.Command{SetFormat: &catalogfsm.SetFormat{Format: header.Newest, Secret: make([]byte, 16)}})
	return s
}

// listOf returns an override that replaces all limits of the key k.
func listOf(t *testing.T, limits string) api.Override {
	p, errs := policydoc.Parse([]byte("{"+limits+"}"), "p")
	if errs != nil {
		t.Fatal(errs)
	}
	return api.Override{Key: "k", Limits: p.Limits}
}

func TestAChangeNeverMissesAnOlderListSilently(t *testing.T) {
	s := openUpgradedShop(t, `{"limits":[{"name":"second","rate":10,"per":"1s"}]}`,
		listOf(t, `"limits":[{"name":"default","rate":5,"per":"1s"}]`))
	s.write(`"limits":[{"rate":6,"per":"1s"}]`)
	s.wantLimits("k", "default 6")
	wantProblem(t, s.try(`"limits":[{"name":"second","rate":7}]`), api.InvalidPolicy, "remove that contract")
}

func TestBillingEventsPassOnceAKeyAndItsTagHavePlans(t *testing.T) {
	s := openUpgradedShop(t, shopPolicy, api.Override{Key: "{acme}", Plan: "pro"}, api.Override{Key: "{acme}*", Plan: "pro"})
	s.write(`"key":"{acme}*","plan":"metered"`, `"key":"{acme}",`+downgrade, `"key":"{acme}","plan":"free"`)
}

func TestAnOlderListDoesNotGainOverageWhenAFileReplacesIt(t *testing.T) {
	for _, isFromFile := range []bool{false, true} {
		list := listOf(t, allLimits)
		list.FromFile = isFromFile
		s := openUpgradedShop(t, `{`+strings.Replace(shopLimits, `"keep":12`, `"keep":12,"overage":true`, 1)+`}`, list)
		edited := strings.Replace(allLimits, `"rate":7,`, `"rate":8,`, 1)
		wantProblem(t, s.try(`"from_file":true,`+edited), api.NeedsForce, "add overage: true or overage: false")
	}
}

package httpapi

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// openOldShop returns a shop in format 10, and checks that each of its commands means the same to 0.16.0.
func openOldShop(t *testing.T, doc string) shop {
	s := openShop(t, newNodeInFormat(t, unfinalized), doc)
	s.onChange = func(c catalogfsm.Command) error {
		text, _ := json.Marshal(c)
		for _, unknown := range []string{`"kind"`, `"stated"`, `"merge"`} {
			if strings.Contains(string(text), unknown) {
				t.Errorf("the log has %s", text)
			}
		}
		var edit catalogfsm.EditOverrides
		switch {
		case c.PutOverride != nil:
			edit.Put = []api.Override{c.PutOverride.Override}
		case c.DeleteOverride != nil:
			edit.Delete = []api.OverrideID{{Action: c.DeleteOverride.Action}}
		case c.EditOverrides != nil:
			edit = *c.EditOverrides
		}
		for _, o := range edit.Put {
			testutil.Equal(t, "a list in "+string(text), o.Limits == nil || policy.IsList(o.Limits), true)
		}
		for _, id := range edit.Delete {
			testutil.Equal(t, "a removal in "+string(text), id, id.Target())
		}
		return nil
	}
	return s
}

func (s shop) finalize() {
	s.set(func() { s.onChange = nil })
	s.mustChange(catalogfsm.Command{SetFormat: &catalogfsm.SetFormat{Format: header.Newest, Secret: make([]byte, 16)}})
}

// Policies with other limits than those of shopPolicy.
const (
	oneLimit = `{"limits":[{"name":"month","rate":100,"per":"month","keep":12}],
		"plans":{"metered":[{"rate":500,"overage":true}]}}`
	shortLimits = `{"limits":[{"name":"second","rate":10,"per":"1s"},{"name":"minute","rate":99,"per":"1m"}]}`
	withGuests  = `{` + shopLimits + `,"anonymous":{"limits":[{"name":"burst","rate":1,"per":"1s"}]}}`

	wholeBurst = `"limits":[{"name":"burst","rate":7,"per":"1s"}]`
	wholeMonth = `"limits":[{"name":"month","rate":70,"per":"month"}]`
	withExtra  = `"limits":[{"name":"burst","rate":1,"per":"1s"},{"name":"month","rate":1,"per":"month"},
		{"name":"extra","rate":3,"per":"24h"}]`
)

func TestUntilFinalizationWritesKeepWhatTheyKeptBefore(t *testing.T) {
	const file, hour, onDay17 = `"from_file":true,`, `"ttl":"1h",`, `"plan":"pro","starts_on":17`
	const unnamed = `"limits":[{"rate":5,"per":"1s"}]`
	for name, c := range map[string]struct {
		policy string
		writes []string
		want   string
	}{
		"a list over a trial":     {shopPolicy, []string{hour + `"plan":"pro"`, allLimits}, "burst 7, month 70"},
		"a list keeps the day":    {shopPolicy, []string{onDay17, allLimits}, "burst 7, month 70 on 17"},
		"a boost keeps the day":   {shopPolicy, []string{onDay17, hour + allLimits}, "burst 7, month 70 on 17"},
		"a file has no other day": {shopPolicy, []string{onDay17, file + allLimits}, "burst 7, month 70"},
		"a list has no overage":   {shopPolicy, []string{`"plan":"metered"`, allLimits}, "burst 7, month 70"},
		"a whole limit has no overage": {shopPolicy, []string{`"plan":"metered"`, hour + wholeMonth},
			"burst 10/20, month 70"},
		"a merge of all limits": {oneLimit, []string{`"plan":"metered"`, hour + `"merge":true,` + wholeMonth},
			"month 70+"},
		"an omitted quota":            {shopPolicy, []string{wholeBurst}, "burst 7, month 100"},
		"an omitted quota of its own": {shopPolicy, []string{withExtra, allLimits}, "burst 7, month 70, extra 3"},
		"only the guests' limit": {withGuests, []string{`"key":"k*",` + allLimits, wholeBurst},
			"burst 7, month 70"},
		"a limit after a deny": {shopPolicy, []string{`"action":"deny"`, wholeMonth}, "burst 10/20, month 70"},
		"a limit in a wider allow": {shopPolicy, []string{`"key":"k*","action":"allow"`, wholeMonth},
			"burst 10/20, month 70"},
		"limits of its own":      {shortLimits, []string{unnamed}, "default 5"},
		"a merge into those":     {shortLimits, []string{unnamed, `"merge":true,"limits":[{"rate":6}]`}, "default 6"},
		"a file retires a quota": {shopPolicy, []string{file + withExtra, file + allLimits}, "burst 7, month 70"},
		"a file's change replaces its entry": {shopPolicy, []string{file + allLimits, file + raiseBurst},
			"burst 10/900, month 100"},
		"a longer boost": {shopPolicy, []string{`"plan":"pro"`, hour + raiseBurst, `"ttl":"9h",` + raiseBurst},
			"burst 10/900, month 300"},
		"a boost inside a wider trial": {shopPolicy, []string{`"key":"k*","plan":"pro","ttl":"9h"`, hour + mergeBurst},
			"burst 10/900, month 300"},
	} {
		t.Run(name, func(t *testing.T) {
			s := openOldShop(t, c.policy)
			s.write(c.writes...)
			s.wantLimits("k", c.want)
			s.finalize()
			s.wantLimits("k", c.want)
		})
	}
}

func TestUntilFinalizationWritesThatWouldLoseALayerAreRefused(t *testing.T) {
	const file, hour = `"from_file":true,`, `"ttl":"1h",`
	const raiseMonth = `"limits":[{"name":"month","rate":900}]`
	for name, c := range map[string]struct {
		policy string
		writes []string // only the last is refused
	}{
		"a trial":             {shopPolicy, []string{hour + `"plan":"pro"`, hour + mergeBurst}},
		"a downgrade":         {shopPolicy, []string{downgrade, hour + raiseBurst}},
		"a plan":              {shopPolicy, []string{`"plan":"pro"`, mergeBurst}},
		"a wider plan":        {shopPolicy, []string{`"key":"k*","plan":"pro"`, mergeBurst}},
		"a wider trial":       {shopPolicy, []string{`"key":"k*","plan":"pro","ttl":"1h"`, `"ttl":"2h",` + mergeBurst}},
		"a deny":              {shopPolicy, []string{`"action":"deny"`, mergeBurst}},
		"a wider deny":        {shopPolicy, []string{`"key":"k*","action":"deny"`, hour + raiseBurst}},
		"an allow":            {shopPolicy, []string{hour + `"action":"allow"`, hour + mergeBurst}},
		"a plan under a deny": {shopPolicy, []string{`"plan":"pro"`, hour + `"action":"deny"`, wholeBurst}},
		"a contract":          {shopPolicy, []string{allLimits, hour + mergeBurst}},
		"a boost":             {shopPolicy, []string{hour + allLimits, mergeBurst}},
		"a boost's end":       {shopPolicy, []string{`"ttl":"9h",` + raiseMonth, hour + raiseBurst}},
		"a closed limit":      {shopPolicy, []string{`"plan":"closed"`, hour + mergeBurst}},
		"closing one limit":   {shopPolicy, []string{`"limits":[{"name":"month","rate":0}]`}},
		"a contract's quota":  {shopPolicy, []string{withExtra, file + allLimits}},
		"a file's wider plan": {shopPolicy, []string{`"key":"k*",` + file + `"plan":"pro"`, file + raiseBurst}},
		"a trial, by a merge of all limits": {oneLimit,
			[]string{hour + `"plan":"metered"`, `"merge":true,"limits":[{"rate":7,"per":"month","overage":true}]`}},
	} {
		t.Run(name, func(t *testing.T) {
			s := openOldShop(t, c.policy)
			s.write(c.writes[:len(c.writes)-1]...)
			revision, last := s.CatalogView().Revision, `{"key":"k",`+c.writes[len(c.writes)-1]+`}`
			for _, edit := range []string{"PUT /overrides " + last, `PATCH /overrides {"put":[` + last + `]}`} {
				wantProblem(t, s.edit(edit, "?force=true"), api.Conflict, "finalize-upgrade")
			}
			testutil.Equal(t, "the catalog's revision", s.CatalogView().Revision, revision)
			s.finalize()
			testutil.Between(t, "afterward", s.edit("PUT /overrides "+last, "?force=true").StatusCode, 200, 201)
		})
	}
}

func TestUntilFinalizationAQuotaIsNotLostWithoutForce(t *testing.T) {
	s := openOldShop(t, limitsOf(`{"rate":9,"per":"24h"}`))
	wantProblem(t, s.try(`"limits":[{"rate":5,"per":"1s"}]`), api.NeedsForce, "lose its quota")
	wantProblem(t, s.try(`"limits":[{"name":"day","rate":5,"per":"24h"}]`), api.NeedsForce, "use its name")

	s = openOldShop(t, withGuests)
	s.post("/v1/take", `{"policy":"p","key":"k"}`)
	s.write(wholeBurst)
	s.wantLimits("k", "burst 7, month 100")
	s.write(`"network":"10.0.0.0/8",` + allLimits)
	s.wantLimits("10.0.0.1", "burst 7, month 70")
}

func TestUntilFinalizationTheRate0IsADeny(t *testing.T) {
	s := openOldShop(t, oneLimit)
	s.write(`"plan":"metered"`)
	wantFields(t, s.try(`"ttl":"1h","limits":[{"rate":0}]`), 200, `{"action":"deny","then":{"plan":"metered"}}`)
	wantFields(t, s.try(`"limits":[{"rate":0}]`), 200, `{"action":"deny"}`)
	wantFields(t, s.try(`"limits":[{"rate":0,"per":"month","overage":true}]`), 200,
		`{"action":null,"limits":[{"rate":0,"overage":true}]}`)

	s = openOldShop(t, `{"limits":[{"name":"month","rate":100,"per":"month","credits":true}]}`)
	wantFields(t, s.try(`"limits":[{"name":"month","per":"month"}]`), 201,
		`{"action":null,"limits":[{"rate":null,"credits":true}]}`)
}

func TestUntilFinalizationAMergeKeepsAnAnonymousCallersOtherLimits(t *testing.T) {
	s := openOldShop(t, `{"limits":[{"name":"burst","rate":10,"per":"1s"},{"name":"day","rate":99,"per":"24h"}],
		"anonymous":{"limits":[{"name":"burst","rate":1,"per":"1s"},{"name":"day","rate":50,"per":"24h"}]}}`)
	merge := func(key string) response { return s.try(`"key":"` + key + `",` + mergeBurst) }
	for key, parts := range map[string][]bool{
		"session:1": {true}, "192.0.2.1": {true}, "192.0.2.2": {false}, "192.0.2.3": {true, false},
	} {
		for _, anonymous := range parts {
			s.post("/v1/take", fmt.Sprintf(`{"policy":"p","key":%q,"anonymous":%t}`, key, anonymous))
		}
	}
	for key, day := range map[string]string{"session:1": "50", "192.0.2.1": "50", "192.0.2.2": "99", "acme": "99"} {
		wantFields(t, merge(key), 201, `{"limits":[{"burst":900},{"rate":`+day+`}]}`)
	}
	for _, key := range []string{
		"192.0.2.3", "192.0.2.4", "2001:db8::/64", "2001:db8:*", "198.51.100.*", "ip:*", "{a}10.0.0.1", "*",
	} {
		wantProblem(t, merge(key), api.Conflict, "list all limits")
	}
	wantProblem(t, s.try(`"network":"10.0.0.0/8",`+mergeBurst), api.Conflict, "list all limits")
}

func TestUntilFinalizationAMergeNeedsNoGuessIfBothPartsGiveTheSameLimits(t *testing.T) {
	s := openOldShop(t, `{"limits":[{"name":"minute","rate":1000,"per":"1m"}],
		"anonymous":{"limits":[{"name":"minute","rate":60,"per":"1m"}]}}`)
	wantFields(t, s.try(`"network":"10.0.0.0/8","merge":true,"limits":[{"name":"minute","rate":300}]`), 201,
		`{"limits":[{"burst":300}]}`)
}

func TestUntilFinalizationANamedRemovalTakesOnlyTheTop(t *testing.T) {
	s := openOldShop(t, shopPolicy)
	layers := []string{`"plan":"pro"`, `"plan":"metered","ttl":"1h"`, `"action":"deny","ttl":"1h"`}
	s.write(layers...)
	wantProblem(t, s.remove("&kind=trial"), api.Conflict, "finalize-upgrade")
	batch := `PATCH /overrides {"delete":[{"key":"k","kind":"plan"},{"key":"other"}]}`
	wantProblem(t, s.edit(batch, ""), api.Conflict, "finalize-upgrade")
	for range 2 {
		wantResponse(t, s.remove("&kind=boost"), 204)
		wantResponse(t, s.remove("&action=deny"), 204)
		s.wantKinds("trial plan")
	}
	wantFields(t, s.edit(`PATCH /overrides {"delete":[{"key":"k","kind":"trial"},{"key":"x","kind":"plan"}]}`, ""),
		200, `{"deleted":1,"unchanged":1}`)
	s.wantKinds("plan")

	s.write(layers...)
	wantResponse(t, s.remove(""), 204)
	s.wantKinds("trial plan")
	wantResponse(t, s.remove("&kind=plan"), 204)
	s.wantKinds("")
}

func TestAnInterruptedCancellationDoesNotClaimThatNothingChanged(t *testing.T) {
	s := openOldShop(t, shopPolicy)
	s.write(`"plan":"pro"`, `"plan":"metered","ttl":"1h"`)
	var next error
	s.set(func() {
		s.onChange = func(catalogfsm.Command) error {
			err := next
			next = api.NewProblem(api.NoLeader, "there is no leader")
			return err
		}
	})
	wantProblem(t, s.remove("&kind=plan"), api.OutcomeUnknown, "repeat the removal")
	s.wantKinds("plan")
}

func TestAChangeNeverMissesAnOlderListSilently(t *testing.T) {
	s := openOldShop(t, `{"limits":[{"name":"second","rate":10,"per":"1s"}]}`)
	s.write(`"limits":[{"name":"default","rate":5,"per":"1s"}]`)
	s.finalize()
	s.write(`"limits":[{"rate":6,"per":"1s"}]`)
	s.wantLimits("k", "default 6")
	wantProblem(t, s.try(`"limits":[{"name":"second","rate":7}]`), api.InvalidPolicy, "remove that contract")
}

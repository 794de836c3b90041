package httpapi

import (
	"encoding/json"
	"fmt"
	"reflect"
	"regexp"
	"sync"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func newMeteredNode(t *testing.T) (put func(body string, headers ...string) response) {
	node := newTestNode(t)
	wantResponse(t, node.do("PUT", "/v1/policies/shop", `{"limits":[{"name":"burst","rate":10,"per":"1s","burst":20},
		{"name":"month","algorithm":"fixed_window","rate":100,"per":"month","keep":12,"headroom":"10%"}],
		"plans":{"free":[],"metered":[{"name":"month","rate":500,"overage":true}],"closed":[{"name":"month","rate":0}]}}`,
		jsonType), 201)
	return func(body string, headers ...string) response {
		return node.do("PUT", "/v1/policies/shop/overrides?force=true", body, append(headers, jsonType)...)
	}
}

const raiseBurst = `"merge":true,"limits":[{"name":"burst","burst":900}]`

func TestAMergeKeepsThePlansOverageAndBillingDay(t *testing.T) {
	put := newMeteredNode(t)
	put(`{"key":"k","plan":"metered","starts_on":17}`)
	wantFields(t, put(`{"key":"k","ttl":"1h",`+raiseBurst+`}`), 200,
		`{"limits":[{"rate":10,"burst":900},{"rate":500,"overage":true,"starts_on":17}],"then":{"plan":"metered"}}`)
	wantFields(t, put(`{"key":"k","ttl":"1h","merge":true,"limits":[{"name":"month","overage":false}]}`), 200,
		`{"limits":[{"burst":900},{"rate":500,"starts_on":17}],"dropped":["month"]}`)

	put(`{"key":"vip:*","plan":"metered"}`)
	wantFields(t, put(`{"key":"vip:1",`+raiseBurst+`}`), 201,
		`{"limits":[{"burst":900},{"overage":true}],"replaced":[{"key":"vip:1","plan":"metered"}]}`)
	wantFields(t, put(`{"key":"vip:*",`+raiseBurst+`}`), 200, `{"replaced":[{"plan":"metered"}]}`)
}

func TestAWriteNamesTheBilledLimitsThatItDrops(t *testing.T) {
	put := newMeteredNode(t)
	const month = `{"name":"month","algorithm":"fixed_window","rate":9,"per":"month"`
	for terms, want := range map[string]string{
		`"limits":[{"name":"burst","rate":99,"per":"1s"}]`: "[month]",
		`"limits":[` + month + `}],"ttl":"1h"`:             "[month]",
		`"limits":[` + month + `,"overage":true}]`:         "[]",
		`"plan":"free"`:    "[month]",
		`"action":"allow"`: "[month]",
		`"action":"deny"`:  "[]",
		raiseBurst:         "[]",
	} {
		put(`{"key":"k","plan":"metered"}`)
		if got := decodeInto[api.Override](t, put(`{"key":"k",`+terms+`}`)).Dropped; fmt.Sprint(got) != want {
			t.Errorf("%s drops %v, want %s", terms, got, want)
		}
	}
}

func TestAMergeRefusesToDoMoreThanItSays(t *testing.T) {
	put := newMeteredNode(t)
	const limits = `"limits":[{"name":"burst","rate":5,"per":"1s"}]`
	for has, ttl := range map[string]string{
		`"plan":"metered","ttl":"1h"`:                               `"ttl":"1h",`,
		`"plan":"metered","until":"renewal","then":{"plan":"free"}`: `"ttl":"1h",`,
		`"action":"deny"`:                                           ``,
		`"action":"allow","ttl":"1h"`:                               `"ttl":"1h",`,
		limits:                                                      `"ttl":"1h",`,
		limits + `,"ttl":"1h"`:                                      ``,
	} {
		put(`{"key":"k",` + has + `}`)
		wantProblem(t, put(`{"key":"k",`+ttl+raiseBurst+`}`), api.Conflict, "nothing was changed")
	}
	put(`{"key":"k","plan":"closed"}`)
	wantProblem(t, put(`{"key":"k",`+raiseBurst+`}`), api.InvalidPolicy, "denies all takes")
	wantProblem(t, put(`{"key":"new",`+raiseBurst+`}`, `If-Match: "1"`), api.RevisionConflict, "")
	for terms, want := range map[string]string{
		`"limits":[{"name":"brust","rate":5}]`:   "use burst or month",
		`"limits":[{"rate":5}]`:                  "name of each limit",
		`"limits":[{"name":"burst"}]`:            "changes nothing",
		`"limits":[{"name":"month","burst":5}]`:  "only token_bucket",
		`"limits":[{"name":"burst","rate":"?"}]`: "rate",
		`"plan":"free"`:                          "only changes limits",
	} {
		wantProblem(t, put(`{"key":"new","merge":true,`+terms+`}`), api.InvalidPolicy, want)
	}
	batch := newTestNode(t).do("PATCH", overridesPath, `{"put":[{"key":"k",`+raiseBurst+`}]}`, jsonType)
	wantProblem(t, batch, api.InvalidRequest, "send it with PUT")
}

func TestConcurrentMergesAllTakeEffect(t *testing.T) {
	put := newMeteredNode(t)
	for i := range 20 {
		merge := func(limit string) response {
			return put(fmt.Sprintf(`{"key":"k%d","merge":true,"limits":[%s]}`, i, limit))
		}
		var writers sync.WaitGroup
		writers.Go(func() { merge(`{"name":"burst","rate":11}`) })
		writers.Go(func() { merge(`{"name":"month","rate":101}`) })
		writers.Wait()
		wantFields(t, merge(`{"name":"burst","burst":21}`), 200, `{"limits":[{"rate":11,"burst":21},{"rate":101}]}`)
	}
}

func TestAMergeMayNotOutlastAPatternsTrial(t *testing.T) {
	put := newMeteredNode(t)
	put(`{"key":"trial:*","plan":"metered","ttl":"14d"}`)
	for _, end := range []string{``, `"ttl":"15d",`} {
		wantProblem(t, put(`{"key":"trial:1",`+end+raiseBurst+`}`), api.Conflict, "a ttl of at most")
	}
	wantFields(t, put(`{"key":"trial:1","ttl":"1d",`+raiseBurst+`}`), 201, `{"limits":[{"burst":900},{"rate":500}]}`)
}

func TestTheAdviceOfARefusedMergeKeepsThePlansAndTheirEnds(t *testing.T) {
	const limits = `"limits":[{"name":"burst","rate":5,"per":"1s"}]`
	advice := regexp.MustCompile(`(a larger plan with|give it) (?:the|a) (ttl|until) (?:of at most )?([^ ,]+)`)
	for _, has := range []string{
		`"key":"k","plan":"closed","until":"renewal","then":{"plan":"free"}`,
		`"key":"k","plan":"closed","ttl":"14d"`,
		`"key":"k","ttl":"14d",` + limits,
		`"key":"k","until":"renewal",` + limits,
		`"key":"k*","plan":"metered","ttl":"14d"`,
	} {
		put := newMeteredNode(t)
		put(`{"key":"k*","plan":"free","starts_on":17}`)
		store := func(body string) (o api.Override) {
			res := put(body)
			wantResponse(t, res, min(res.StatusCode, 201))
			testutil.Must(t, json.Unmarshal([]byte(res.body), &o))
			return o
		}
		old := store(`{` + has + `}`)
		rejection := wantProblem(t, put(`{"key":"k",`+raiseBurst+`}`), api.Conflict, "nothing was changed")
		said := advice.FindStringSubmatch(rejection.Detail)
		if said == nil {
			t.Fatalf("no advice in %q", rejection.Detail)
		}
		terms, want := raiseBurst, "give it"
		if old.Key == "k" && old.Plan != "" { // with limits, its plan would read as the one that follows
			terms, want = `"plan":"metered"`, "a larger plan with"
		}
		got := store(fmt.Sprintf(`{"key":"k",%s,%q:%q}`, terms, said[2], said[3]))
		moved := time.Duration(got.ExpiresInMS-old.ExpiresInMS) * time.Millisecond
		keepsRest := old.Key != "k" || reflect.DeepEqual(got.Then, old.Then)
		if said[1] != want || moved.Abs() > time.Minute || got.Until != old.Until || !keepsRest {
			t.Errorf("%q turns %+v into %+v", rejection.Detail, old, got)
		}
	}
}

func TestAMergeKeepsAnAnonymousCallersOtherLimits(t *testing.T) {
	node := newTestNode(t)
	node.do("PUT", "/v1/policies/web", `{"limits":[{"name":"burst","rate":10,"per":"1s"},{"name":"day","rate":99,"per":"24h"}],
		"anonymous":{"limits":[{"name":"burst","rate":1,"per":"1s"},{"name":"day","rate":50,"per":"24h"}]}}`, jsonType)
	merge := func(target string) response {
		return node.do("PUT", "/v1/policies/web/overrides", `{`+target+`,`+raiseBurst+`}`, jsonType)
	}
	for key, parts := range map[string][]bool{
		"session:1": {true}, "192.0.2.1": {true}, "192.0.2.2": {false}, "192.0.2.3": {true, false},
	} {
		for _, anonymous := range parts {
			node.do("POST", "/v1/take", fmt.Sprintf(`{"policy":"web","key":%q,"anonymous":%t}`, key, anonymous), jsonType)
		}
	}
	for key, day := range map[string]string{"session:1": "50", "192.0.2.1": "50", "192.0.2.2": "99", "acme": "99"} {
		wantFields(t, merge(`"key":"`+key+`"`), 201, `{"limits":[{"burst":900},{"rate":`+day+`}]}`)
	}
	for _, key := range []string{
		"192.0.2.3", "192.0.2.4", "2001:db8::/64", "2001:db8:*", "198.51.100.*", "ip:*", "{a}10.0.0.1", "*",
	} {
		wantProblem(t, merge(`"key":"`+key+`"`), api.Conflict, "list all limits")
	}
	wantProblem(t, merge(`"network":"10.0.0.0/8"`), api.Conflict, "list all limits")
}

func TestAMergeNeedsNoGuessIfBothPartsGiveTheSameLimits(t *testing.T) {
	node := newTestNode(t)
	node.do("PUT", "/v1/policies/web", `{"limits":[{"name":"minute","rate":1000,"per":"1m"}],
		"anonymous":{"limits":[{"name":"minute","rate":60,"per":"1m"}]}}`, jsonType)
	const merge = `{"network":"10.0.0.0/8","merge":true,"limits":[{"name":"minute","rate":300}]}`
	wantFields(t, node.do("PUT", "/v1/policies/web/overrides", merge, jsonType), 201, `{"limits":[{"burst":300}]}`)
}

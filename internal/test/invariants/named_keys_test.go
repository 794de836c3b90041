package invariants

import (
	"fmt"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestOnlyAKeyThatAnOperatorHasNamedIgnoresMaxKeys(t *testing.T) {
	for format, named := range map[uint8]string{8: api.SourceOverflow, 9: api.SourceStore} {
		s := newStore(t, format)
		a := s.account("p", "invented")
		a.putPolicy(limits(bill(10)), "max_keys", 1, "plans", object{"pro": []object{{"name": "bill", "rate": 50}}})
		a.take(1)
		for _, override := range []object{
			{"key": "vip:*", "plan": "pro"}, {"network": "192.0.2.0/24", "plan": "pro"}, {"key": "plan", "plan": "pro"},
			{"key": "trial", "plan": "pro", "ttl": "1h"}, {"key": "limits", "limits": []object{bill(20)}},
		} {
			call[any](s, "PUT /v1/policies/p/overrides", override)
		}
		for key, want := range map[string]string{
			"plan": named, "trial": named, "limits": named,
			"vip:1": api.SourceOverflow, "192.0.2.7": api.SourceOverflow, "other": api.SourceOverflow,
		} {
			a := s.account("p", key)
			testutil.Equal(t, fmt.Sprint("the source of ", key, " in format ", format), a.decide(6).Source, want)
			if want == api.SourceStore {
				list := call[api.UsageList](s, "GET /v1/usage"+a.query(), nil)
				testutil.Contains(t, "its bill", asJSON(list), `"key":"`+key+`"`)
			}
		}
	}
}

func TestTheKeyOfATagWithAPlanKeepsItsOwnBill(t *testing.T) {
	for format, source := range map[uint8]string{10: api.SourceOverflow, 11: api.SourceStore} {
		s := newStore(t, format)
		a := s.account("p", "invented")
		a.putPolicy(limits(bill(10)), "max_keys", 1, "plans", object{"pro": []object{{"name": "bill", "rate": 50}}})
		a.take(1)
		s.account("p", "{acme}*").override("plan", "pro")
		s.account("p", "{acme}k*").override("plan", "pro")
		for _, key := range []string{"{acme}1", "{acme}k", "{other}"} {
			testutil.Equal(t, "the source of "+key, s.account("p", key).decide(1).Source, api.SourceOverflow)
		}
		customer := s.account("p", "{acme}")
		testutil.Equal(t, fmt.Sprint("the source in format ", format), customer.decide(6).Source, source)
		if source == api.SourceStore {
			list := call[api.UsageList](s, "GET /v1/usage"+customer.query(), nil)
			testutil.Contains(t, "its bill", asJSON(list), `"key":"{acme}"`, `"used":6`)
		}
	}
}

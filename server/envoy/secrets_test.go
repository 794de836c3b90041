package envoy

import (
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/util/keyhash"
)

const secretPolicies = `
{name: keys, limits: [{rate: 2, per: 1h}], check: {key: [secret:X-Api-Key, address]}}
---
{name: mixed, limits: [{rate: 2, per: 1h}], check: {key: [secret:X-Api-Key, header:X-User]}}
---
{name: plain, limits: [{rate: 2, per: 1h}]}`

func TestAPolicyWithASecretSourceCountsHashes(t *testing.T) {
	for _, c := range []struct{ policy, entry, value, want string }{
		{"keys", "api_key", "sk_1", keyhash.Of("sk_1")},
		{"keys", "caller", "sk_1", keyhash.Of("sk_1")},
		{"keys", "api_key", "192.0.2.1", keyhash.Of("192.0.2.1")},
		{"keys", "remote_address", "192.0.2.1", "192.0.2.1"},
		{"mixed", "api_key", "sk_1", keyhash.Of("sk_1")},
		{"mixed", "user", "ann", "ann"},
		{"plain", "api_key", "k", "k"},
	} {
		f := startOn(t, rltest.New(t, secretPolicies), "{key: "+c.entry+", policy: "+c.policy+"}", nil)
		f.wantResponse(c.entry+"="+c.value, "OK 1/2")
		take, err := f.Client().Take(t.Context(), c.policy, c.want, 1)
		testutil.Must(t, err)
		testutil.Equal(t, "what "+c.want+" has left in "+c.policy, take.Remaining, 0)
		f.wantResponse(c.entry+"="+c.value, "OVER_LIMIT !0/2")
	}
}

func TestHashingFollowsAnEditOfThePolicy(t *testing.T) {
	f := startOn(t, rltest.New(t, secretPolicies), "{key: api_key, policy: plain}", nil)
	f.wantResponse("api_key=sk_1,+0", "OK 2/2")
	c := f.Client()
	p, err := c.Policy(t.Context(), "plain")
	testutil.Must(t, err)
	_, err = c.Take(t.Context(), "plain", keyhash.Of("sk_1"), 1)
	testutil.Must(t, err)
	p.Check = &api.Check{Key: []string{"secret:X-Api-Key"}, Proxies: 1}
	_, err = c.PutPolicy(t.Context(), p)
	testutil.Must(t, err)
	f.await(func() string { return formatResponse(f.ask("api_key=sk_1,+0")) }, "OK 1/2")
}

func TestNoKeyIsSentWhileAPolicysCheckIsUnknown(t *testing.T) {
	f := startOn(t, rltest.New(t, secretPolicies), "{key: a, policy: plain}", nil)
	f.wantResponse("a=k", "OK 1/2")
	f.hidesChecks.Store(true)
	f.write("v1/config/shop.yaml", "{domain: shop, descriptors: [{key: a, policy: plain}, {key: b, policy: keys}]}")
	f.await(func() string { return formatResponse(f.ask("b=sk_1")) }, "no node answers")
	f.wantResponse("a=k", "OK 0/2")
	f.hidesChecks.Store(false)
	f.await(func() string { return formatResponse(f.ask("b=sk_1")) }, "OK 1/2")
}

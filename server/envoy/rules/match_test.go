package rules

import (
	"strings"
	"testing"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

const matchRules = `
domain: d
descriptors:
- {key: a}
- {key: a, value: 'v*p*'}
- {key: a, value: 'v*'}
- {key: a, value: vip, descriptors: [{key: b}]}
- {key: shared, value: 'v*', share_threshold: true, descriptors: [{key: b}]}
- {key: user, policy: api, descriptors: [{key: b, policy: api}]}
`

func TestADescriptorMatchesTheMostSpecificRule(t *testing.T) {
	doc, err := Parse("f.yaml", []byte(matchRules))
	testutil.Must(t, err)
	config, err := Build([]Document{doc}, Options{})
	testutil.Must(t, err)
	for _, tt := range []struct{ name, entries, wantRule, wantBucket string }{
		{"a bare key matches any value", "a=x", "d.a", "d a=x"},
		{"a pattern beats a bare key", "a=v", "d.a_v*", "d a=v"},
		{"a pattern matches from the start", "a=xv", "d.a", "d a=xv"},
		{"the first pattern wins", "a=vip2", "d.a_v*p*", "d a=vip2"},
		{"an exact value beats a pattern", "a=vip", "d.a_vip", "d a=vip"},
		{"a nested rule", "a=vip,b=1", "d.a_vip.b", "d a=vip b=1"},
		{"entries in the wrong order", "b=1,a=vip", "", ""},
		{"too many entries", "a=x,b=1", "", ""},
		{"share_threshold counts the pattern", "shared=v1,b=2", "d.shared_v*.b", "d shared=v* b=2"},
		{"a value can't imitate two entries", "a=x b=%", "d.a", "d a=x%20b%3D%25"},
		{"a policy gets one value unchanged", "user=x y", "d.user", "x y"},
		{"a policy gets several values escaped", "user=x y,b=z", "d.user.b", "x%20y z"},
		{"so two values get the same key as one with a space", "user=x,b=y", "d.user.b", "x y"},
	} {
		var d common.RateLimitDescriptor
		for entry := range strings.SplitSeq(tt.entries, ",") {
			key, value, _ := strings.Cut(entry, "=")
			d.Entries = append(d.Entries, &common.RateLimitDescriptor_Entry{Key: key, Value: value})
		}
		got, err := config["d"].Match(&d)
		testutil.Must(t, err)
		rule := ""
		if got.Rule != nil {
			rule = got.Path
		}
		testutil.Equal(t, tt.name+": rule", rule, tt.wantRule)
		testutil.Equal(t, tt.name+": bucket", got.BucketKey, tt.wantBucket)
	}
}

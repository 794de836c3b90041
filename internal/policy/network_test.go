package policy

import (
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestParseNetwork(t *testing.T) {
	for text, want := range map[string]string{
		"10.0.0.0/8": "10.0.0.0/8", "192.0.2.7": "192.0.2.7/32", "0.0.0.0/0": "0.0.0.0/0",
		"2001:DB8:0::/32": "2001:db8::/32", "::1": "::1/128",
		"::ffff:10.0.0.0/104": "10.0.0.0/8", "::ffff:10.0.0.1": "10.0.0.1/32",
	} {
		got, err := ParseNetwork(text)
		testutil.Must(t, err)
		testutil.Equal(t, text, got.String(), want)
	}
	for text, want := range map[string]string{
		"10.1.2.3/8":  "write 10.0.0.0/8 for the whole network, or 10.1.2.3 for one address",
		"10.0.0.0/33": "invalid network", "10/8": "invalid network", "010.0.0.0/8": "invalid network",
		"fe80::1%eth0": "invalid network", "": "invalid network",
	} {
		if _, err := ParseNetwork(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func TestAKeyOfFlaskLimiterStandsForItsCaller(t *testing.T) {
	for key, want := range map[string]string{
		"LIMITER/192.0.2.7/5/1/hour": "192.0.2.7/32", "LIMITER/192.0.2.7/10.0.0.1/x/5/1/hour": "192.0.2.7/32",
		"LIMITER/shop/2001:db8::1/index/5/1/hour": "2001:db8::1/128", "LIMITER/shop/v1/192.0.2.7/index/5/1/hour": "192.0.2.7/32",
	} {
		got, _ := NetworkOfKey(CallerOf(key))
		testutil.Equal(t, key, got.String(), want)
	}
}

func TestOtherKeysAreRuledOutWithoutAllocating(t *testing.T) {
	for _, key := range []string{
		"", "42", "user:42", "ab:12", "1.5", "ann@example.com", "550e8400-e29b-41d4-a716",
		"LIMITER/", "LIMITER/ann/10.0.0.1/5/1/hour", "ann/10.0.0.1/index/5/1/hour",
	} {
		allocations := testing.AllocsPerRun(10, func() {
			if network, ok := NetworkOfKey(CallerOf(key)); ok {
				t.Errorf("%q counts as %s", key, network)
			}
		})
		testutil.Equal(t, "allocations for "+key, allocations, 0)
	}
}

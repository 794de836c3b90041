package api

import (
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestMillisecondsAreRoundedUp(t *testing.T) {
	for d, want := range map[time.Duration]int64{
		0: 0, 1: 1, time.Millisecond: 1, time.Millisecond + 1: 2, math.MaxInt64: math.MaxInt64/1_000_000 + 1,
	} {
		if got := Millis(d); got != want {
			t.Errorf("Millis(%d) = %d, want %d", d, got, want)
		}
	}
}

func TestPrintableASCIIMatchesASimpleLoop(t *testing.T) {
	r := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	for range 50_000 {
		b := make([]byte, r.IntN(20))
		for i := range b {
			b[i] = byte(0x20 + r.IntN(0x5f))
		}
		if len(b) > 0 && r.IntN(2) == 0 {
			b[r.IntN(len(b))] = []byte{0, 0x1f, 0x20, 0x7e, 0x7f, 0x80, 0x9f, 0xa0, 0xff}[r.IntN(9)]
		}
		want := true
		for _, c := range string(b) {
			want = want && c >= 0x20 && c <= 0x7e
		}
		if got := printableASCII(string(b)); got != want {
			t.Fatalf("printableASCII(%q) = %t, want %t", b, got, want)
		}
	}
}

func TestAKeyMustBeShortPrintableUTF8(t *testing.T) {
	long := strings.Repeat("k", MaxKey+1)
	for _, key := range []string{"", long, "a\x00b", "a\nb", "\x7f", "\u0085", "a\xffb", "\xed\xa0\x80"} {
		if CheckKey(key) == nil {
			t.Errorf("the key %.20q was accepted", key)
		}
	}
	for _, key := range []string{"a", long[1:], "ü", "日本", "a b", "\ufffd", "{}"} {
		if err := CheckKey(key); err != nil {
			t.Errorf("the key %.20q: %v", key, err)
		}
	}
}

func TestACostMustBePositiveAndExactInJSON(t *testing.T) {
	for cost, ok := range map[int64]bool{1: true, MaxCost: true, 0: false, -1: false, MaxCost + 1: false} {
		if (CheckCost(cost) == nil) != ok {
			t.Errorf("cost %d: got %v, want valid = %t", cost, CheckCost(cost), ok)
		}
	}
}

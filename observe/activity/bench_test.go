package activity

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/rlstore/rlstore/api"
)

// BenchmarkTopAddKeys measures one counted take. Most keys are new, which is the worst case.
func BenchmarkTopAddKeys(b *testing.B) {
	for _, policies := range []int{1, 10_000} {
		b.Run(fmt.Sprint("policies=", policies), func(b *testing.B) {
			takes := make([]api.TopKey, 1<<18)
			for i := range takes {
				takes[i] = api.TopKey{Policy: fmt.Sprint(i % policies), Key: fmt.Sprint(i), Taken: 1 + rand.Uint64N(9)}
			}
			top := newTop()
			for i := 0; b.Loop(); i = (i + 1) % len(takes) {
				top.addKeys(0, 1, slices.Values(takes[i:i+1]))
			}
		})
	}
}

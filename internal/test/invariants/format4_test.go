//go:build check

package invariants

import (
	"maps"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// This shows that the invariants can find something. Rows of format 4 have no parts, so it leaves out the invariants
// about parts.
func TestFormat4BreaksTheInvariants(t *testing.T) {
	testutil.SoakOnly(t)
	unbroken := map[invariant]bool{toldInvariant: true, madeUpInvariant: true, partsInvariant: true, repeatInvariant: true}
	for seed := uint64(1); seed <= 20 && len(unbroken) > 0; seed++ {
		needed := maps.Clone(twins)
		maps.DeleteFunc(needed, func(l invariant, _ variant) bool { return !unbroken[l] })
		for invariant := range violations(t, 4, seed, needed) {
			delete(unbroken, invariant)
		}
	}
	for invariant := range unbroken {
		t.Errorf("format 4 never breaks this law: %s", invariant)
	}
}

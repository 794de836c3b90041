//go:build check

package laws

import (
	"maps"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// This shows that the laws can find something. Rows of format 4 have no parts, so it leaves out the laws about those.
func TestFormat4BreaksTheLaws(t *testing.T) {
	testutil.SoakOnly(t)
	unbroken := map[law]bool{toldLaw: true, madeUpLaw: true, partsLaw: true, repeatLaw: true}
	for seed := uint64(1); seed <= 20 && len(unbroken) > 0; seed++ {
		needed := maps.Clone(twins)
		maps.DeleteFunc(needed, func(l law, _ variant) bool { return !unbroken[l] })
		for law := range violations(t, 4, seed, needed) {
			delete(unbroken, law)
		}
	}
	for law := range unbroken {
		t.Errorf("format 4 never breaks this law: %s", law)
	}
}

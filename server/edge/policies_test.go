package edge

import (
	"fmt"
	"testing"

	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/util/background"
)

func TestUnknownNamesDoNotEvictABusyPolicy(t *testing.T) {
	const size = 4
	tasks := background.NewGroup()
	defer tasks.Close()
	ps := newPolicies(rltest.New(t, "{name: busy, limits: [{rate: 1, per: 1s}]}").Client(), tasks)
	ps.byName.Resize(size)
	cached := ps.prefetch("busy")
	for i := range 2 * size {
		ps.prefetch(fmt.Sprint("typo-", i))
		testutil.Equal(t, "the busy policy is still cached", ps.prefetch("busy") == cached, true)
	}
}

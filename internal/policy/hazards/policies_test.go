package hazards

import (
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// Only an earlier release can have stored such a pattern, so no transcript covers this.
func TestAStoredHotKeyPatternCanBeWrittenBack(t *testing.T) {
	stored := Empty()
	stored.Policy = &api.Policy{Name: "api", HotKeys: []string{"{big}*"}}
	testutil.Must(t, Refusal(OfPolicy(stored, stored.Policy), false))

	next := &api.Policy{Name: "api", HotKeys: []string{"{big}*", "{new}*"}}
	testutil.Equal(t, "hazards of a second pattern", len(OfPolicy(stored, next)), 1)
}

package rpc

import (
	"fmt"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// During an upgrade, nodes of two versions call each other.
func TestTheNumbersOfTheMethodsNeverChange(t *testing.T) {
	testutil.Equal(t, "the numbers of the methods", fmt.Sprint([]uint8{
		MethodStatus, MethodForward, MethodAcceptPlan, MethodClusterInfo, MethodChangeCatalog, MethodAwaitCatalog,
		MethodJoin, MethodQuery, MethodTransfer, MethodPin, MethodAddMember, MethodCheckRemoval, MethodRemoveMember,
		MethodDemote, MethodLastCommand, MethodAddRestoreChunk, MethodFlush, MethodBarrier, MethodLendCatalog,
		MethodPing,
	}), "[1 2 3 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 22 23]")
	testutil.Equal(t, "the numbers of the reads", fmt.Sprint([]uint8{
		MethodSummarize, MethodStalePeek, MethodPolicyMemory, MethodReadUsage, MethodSaveShard, MethodPage, MethodEvents,
		MethodReadCredits, MethodFootprints,
	}), "[30 31 32 33 34 35 36 37 38]")
}

func TestThisVersionAndTheLastReleaseUnderstandEachOther(t *testing.T) {
	testutil.SharesJSON[GroupCall[string]](t, `{"group": 1, "request": "n2"}`)
}

package httpapi

import (
	"strings"
	"testing"

	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestACancelRecommendsFinalizingOnlyIfThatDropsASplit(t *testing.T) {
	for _, splits := range []int{1, 2} {
		detail := earlySplitProblem(&catalogfsm.View{Format: 4, Splits: make([]catalogfsm.Split, splits)}).Detail
		testutil.Contains(t, "the refusal", detail, "can't be canceled", "disk space")
		testutil.Equal(t, detail, strings.Contains(detail, "finalize-upgrade"), splits > 1)
	}
}

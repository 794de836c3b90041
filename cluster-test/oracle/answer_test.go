package oracle

import (
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

func TestABanInAnOutageHasTheSourceOverride(t *testing.T) {
	open := wire.LimitSet{Source: wire.FromOpen, Limits: []wire.Limit{{Name: "only"}}}
	banned := open
	banned.Action = wire.Deny
	for want, set := range map[string]*wire.LimitSet{api.SourceOpen: &open, api.SourceOverride: banned.WithBlock()} {
		res := wire.Result{Status: wire.StatusDenied, Limits: make([]wire.LimitValues, len(set.Limits))}
		testutil.Equal(t, "the source", AnswerOf(&res, &wire.Reply{Sets: []wire.LimitSet{*set}}).Source, want)
	}
}

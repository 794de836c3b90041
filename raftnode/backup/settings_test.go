package backup

import (
	"fmt"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestARestoreNamesOtherShardsAndLostAuth(t *testing.T) {
	view := func(shards uint32, auth bool) *catalogfsm.View {
		return &catalogfsm.View{SlotMap: api.EvenSlotMap(shards), AuthEnabled: auth}
	}
	for want, views := range map[string][2]*catalogfsm.View{
		"[{shards 1 3}]":            {view(1, true), view(3, true)},
		"[{auth enabled disabled}]": {view(3, true), view(3, false)},
		"[]":                        {view(3, false), view(3, true)},
	} {
		testutil.Equal(t, "settings", fmt.Sprint(skippedSettings(views[0], views[1], false)), want)
	}
}

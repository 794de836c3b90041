package group

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/raftnode/member"
)

func TestTheGroupsOfAFailedNodeSpreadOverTheOthers(t *testing.T) {
	for down, want := range map[member.ID]string{
		"":  "abcabc",
		"a": "bbccbc",
		"b": "accaac",
		"c": "abaabb",
	} {
		isUp := func(id member.ID) bool { return id != down }
		var leaders strings.Builder
		for group := range uint32(6) {
			leaders.WriteString(string(preferredLeader(group, []member.ID{"a", "b", "c"}, isUp)))
		}
		testutil.Equal(t, "the leaders of groups 0 to 5 without node "+string(down), leaders.String(), want)
	}
}

func TestAChosenLeaderStaysChosenIfItIsElectedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Group
		g.pin(pinTime)
		g.beginServing()
		time.Sleep(pinTime - time.Second)
		testutil.Equal(t, "it is pinned", g.isPinned(), true)
		time.Sleep(time.Second)
		testutil.Equal(t, "it is pinned after its time", g.isPinned(), false)
	})
}

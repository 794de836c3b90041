package group

import (
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/raftnode/member"
)

func TestVotersTakeTurnsAtEarlySnapshots(t *testing.T) {
	voters := []member.ID{"a", "b", "c"}
	var order member.ID
	for second := range int64(8) {
		for _, id := range voters {
			if maySnapshot(id, voters, time.Unix(second, 0)) {
				order += id
			}
		}
	}
	testutil.Equal(t, "the turns in eight seconds", order, "aabbccaa")
}

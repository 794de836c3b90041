package peers

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/raftnode/member"
)

func TestTheWarningAboutARejectedProcessLastsTenMinutes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tracker := New(Config{Logger: slog.New(slog.DiscardHandler)})
		testutil.Equal(t, "the warning at first", tracker.DuplicateWarning(), "")
		tracker.noteDuplicate(member.Member{ID: "n3#1", Raft: "old:9101"}, "new:9101")
		time.Sleep(10*time.Minute - time.Second)
		testutil.Contains(t, "the warning", tracker.DuplicateWarning(), "node n3,", "old:9101", "new:9101", "disable")
		time.Sleep(2 * time.Second)
		testutil.Equal(t, "the warning afterward", tracker.DuplicateWarning(), "")
	})
}

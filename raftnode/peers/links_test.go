package peers

import (
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/raftnode/fitness"
	"github.com/rlstore/rlstore/raftnode/member"
)

func TestTheFirstPingAfterAQuickRestartBreaksNoLink(t *testing.T) {
	a, b := member.Member{ID: "a"}, member.Member{ID: "b"}
	steady, restarted := &links{self: a.ID}, &links{self: b.ID}
	hear := func(r report) {
		steady.with(b.ID, func(l *link) { l.report, l.reportAge, l.unanswered = r, 0, 0 })
		steady.tick([]member.Member{b})
	}
	for range 2 * settleTicks {
		hear(report{})
	}
	ping := func() fitness.Links {
		restarted.tick([]member.Member{a})
		hear(restarted.reportOf(b.ID))
		return steady.own.Broken
	}
	for range brokenTicks - 1 {
		testutil.Equal(t, "broken links", ping(), fitness.Links{})
	}
	testutil.Equal(t, "broken links, if it never gets an answer", ping(), fitness.Links{In: 1})
}

package peers

import (
	"time"

	"github.com/rlstore/rlstore/raftnode/member"
)

// absentTicks is how long a member must be unresponsive before the log says so. A restart usually needs less.
// Ticks stop while this process is paused, so its own pause blames nobody.
const absentTicks = int(10 * time.Second / LinkTick)

// logAbsence logs one line when a member has become unresponsive, and one when it is back.
func (t *Tracker) logAbsence(id member.ID) {
	if t.cfg.RemovalBegun(id) || t.cfg.RemovalBegun(t.cfg.Self.ID) {
		return
	}
	var left bool
	var away time.Duration
	t.links.with(id, func(l *link) {
		isAbsent, wasAbsent := l.reportAge >= absentTicks, !l.absentSince.IsZero()
		switch {
		case isAbsent && !wasAbsent:
			left = true
			l.absentSince = time.Now().Add(-time.Duration(l.reportAge) * LinkTick)
		case wasAbsent && !isAbsent:
			away = time.Since(l.absentSince)
			l.absentSince = time.Time{}
		}
	})
	if left {
		t.cfg.Logger.Warn("a node has been unresponsive for ten seconds; run 'rlstore status' for advice", "peer", id)
	} else if away > 0 {
		t.cfg.Logger.Info("a node is responding again", "peer", id, "away", away.Round(time.Second).String())
	}
}

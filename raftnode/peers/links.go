package peers

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/raftnode/fitness"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/mesh"
	"github.com/rlstore/rlstore/raftnode/rpc"
)

// A status is too large to send often enough to find a broken link within a second. So each node also pings all others once per tick,
// and both sides send a report. Counting ticks instead of time keeps a process that was paused from blaming the network.
//
// A link is broken if pings go unanswered although both its nodes are up. Each node judges only its own links, and the others take its
// word, so all agree on who is fitter.

// LinkTick is the time between two pings.
const LinkTick = 150 * time.Millisecond

// These are numbers of ticks.
const (
	freshTicks = 2 // an answer or a report that is no older shows that a node is up
	// brokenTicks is so much more that when a node fails, all reports that it is up are stale before a link to it seems broken.
	brokenTicks  = 6
	lastingTicks = 20 // only then is an operator told
	// settleTicks is how long the links to a node that was down don't count as broken. They don't all come back at once.
	settleTicks = 14
	steadyTicks = 70 // after a broken link, a node gets no leadership back for this long
)

// Links is what a node says about its own links.
type Links struct {
	Broken fitness.Links `json:"broken,omitzero"`
	// Suspect also counts those that may be found broken in a moment. One fault often hits several nodes, a tick apart.
	Suspect fitness.Links `json:"suspect,omitzero"`
	// Unsteady says that one is suspect, or was broken in the last ten seconds.
	Unsteady bool `json:"unsteady,omitempty"`
}

// report is the content of a ping and of its answer.
type report struct {
	Links
	Unanswered map[member.ID]int `json:"unanswered"` // ticks since each peer has answered
	Heard      []member.ID       `json:"heard"`      // the peers that have just sent a ping or an answer

	Checks map[member.ID]check `json:"checks,omitempty"` // only the suspect ones
}

// link is what this node knows about another. All numbers are ticks.
type link struct {
	report     report
	reportAge  int
	unanswered int
	isPinging  bool
	age        int // since this node has started, or learned of the other
	check      check
	isChecking bool
	isWarned   bool // the log says that its check has failed

	downFor   int // without evidence that it is up
	unsettled int // counts down to 0

	absentSince time.Time // zero unless the log says that it is unresponsive
}

// links has this node's links to the other members.
type links struct {
	self member.ID

	mu       sync.Mutex
	byID     map[member.ID]*link
	own      Links
	unsteady int // ticks; counts down to 0
	worstOut int // of own.Broken, while unsteady lasts
}

// tick ages all that is known, and judges the links. It returns the members that have no ping on its way.
func (ls *links) tick(others []member.Member) (toPing []member.Member) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	byID := map[member.ID]*link{}
	for _, m := range others {
		l := ls.byID[m.ID]
		if l == nil {
			l = &link{reportAge: brokenTicks, unanswered: brokenTicks, unsettled: settleTicks}
		}
		byID[m.ID], l.reportAge, l.unanswered, l.age = l, l.reportAge+1, l.unanswered+1, l.age+1
		if !l.isPinging {
			l.isPinging, toPing = true, append(toPing, m)
		}
	}
	ls.byID, ls.own, ls.unsteady = byID, Links{}, max(0, ls.unsteady-1)
	for id, l := range byID {
		l.downFor, l.unsettled = l.downFor+1, max(0, l.unsettled-1)
		l.check.Overdue++
		if l.unanswered >= brokenTicks { // the whole link is down, so a failed check says nothing new
			l.check = check{}
		}
		if !ls.isUp(id) {
			if l.downFor > freshTicks {
				l.unsettled = settleTicks
			}
			continue
		}
		l.downFor = 0
		ls.count(&ls.own.Suspect, l, freshTicks+1, check.isSuspect)
		if l.unsettled == 0 {
			ls.count(&ls.own.Broken, l, brokenTicks, check.hasFailed)
		}
	}
	if ls.own.Broken != (fitness.Links{}) {
		ls.unsteady, ls.worstOut = steadyTicks, max(ls.worstOut, ls.own.Broken.Out)
	} else if ls.unsteady == 0 {
		ls.worstOut = 0
	}
	// When a port opens again, its callers get through seconds apart. The first of them is no fitter for that.
	ls.own.Suspect.Out = max(ls.own.Suspect.Out, ls.worstOut)
	ls.own.Unsteady = ls.unsteady > 0 || ls.own.Suspect != fitness.Links{}
	return toPing
}

// count adds each direction of a link that has been silent for some ticks, or whose check is bad.
func (ls *links) count(sum *fitness.Links, l *link, ticks int, isBad func(check) bool) {
	if l.reportAge >= ticks || l.report.Unanswered[ls.self] >= ticks || isBad(l.report.Checks[ls.self]) {
		sum.In++
	}
	if l.unanswered >= ticks || isBad(l.check) {
		sum.Out++
	}
}

// isUp reports whether this node, or one that it hears, has just heard from a member.
func (ls *links) isUp(id member.ID) bool {
	for reporter, l := range ls.byID {
		if l.reportAge <= freshTicks && (reporter == id || slices.Contains(l.report.Heard, id)) {
			return true
		}
	}
	return false
}

// with calls f with the link to a member, if there is one.
func (ls *links) with(id member.ID, f func(*link)) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if l := ls.byID[id]; l != nil {
		f(l)
	}
}

// reportOf returns the latest report of a member, which may be this node. It is empty if that is stale.
func (ls *links) reportOf(id member.ID) (r report) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if l := ls.byID[id]; l != nil && l.reportAge < brokenTicks {
		return l.report
	}
	if id == ls.self {
		r = report{Links: ls.own, Unanswered: map[member.ID]int{}, Checks: map[member.ID]check{}}
		for other, l := range ls.byID {
			r.Unanswered[other] = min(l.unanswered, l.age) // the others may not have noticed a quick restart
			if l.reportAge <= freshTicks {
				r.Heard = append(r.Heard, other)
			}
			if l.check.isSuspect() {
				r.Checks[other] = l.check
			}
		}
	}
	return r
}

// WatchLinks pings the other members until ctx ends.
func (t *Tracker) WatchLinks(ctx context.Context) {
	var pings sync.WaitGroup
	defer pings.Wait()
	poll.Every(ctx, LinkTick, func(ctx context.Context) {
		others := t.Others()
		for _, m := range t.links.tick(others) {
			pings.Go(func() { t.ping(ctx, m) })
		}
		for _, m := range others {
			t.logAbsence(m.ID)
			t.logCheck(m)
			if t.links.beginCheck(m.ID) {
				pings.Go(func() { t.checkLink(ctx, m) })
			}
		}
	})
}

func (t *Tracker) ping(ctx context.Context, m member.Member) {
	ctx, cancel := context.WithTimeout(ctx, askEvery)
	defer cancel()
	var theirs report
	start := time.Now()
	err := rpc.Call(ctx, t.cfg.Port, m, rpc.MethodPing, t.links.reportOf(t.cfg.Self.ID), &theirs)
	_, isProblem := errors.AsType[*api.Problem](err)
	if err == nil {
		t.speedometer.recordPing(m.ID, time.Since(start))
	}
	t.links.with(m.ID, func(l *link) {
		if l.isPinging = false; err == nil || isProblem {
			l.report, l.reportAge, l.unanswered = theirs, 0, 0
		}
	})
}

func (t *Tracker) handlePing(_ context.Context, from mesh.Identity, req []byte) ([]byte, error) {
	var theirs report
	if json.Unmarshal(req, &theirs) == nil {
		t.links.with(member.ID(from.MemberID), func(l *link) { l.report, l.reportAge = theirs, 0 })
	}
	return json.Marshal(t.links.reportOf(t.cfg.Self.ID))
}

// CanCall reports whether this node's pings to a member are answered.
func (t *Tracker) CanCall(id member.ID) (ok bool) {
	t.links.with(id, func(l *link) { ok = l.unanswered < brokenTicks })
	return ok
}

// CallsMajority reports whether a member gets answers from most of some voters, counting itself. Without a report, it is assumed to.
func (t *Tracker) CallsMajority(id member.ID, voters []member.ID) bool {
	unanswered, answering := t.links.reportOf(id).Unanswered, 0
	for _, voter := range voters {
		if unanswered[voter] < brokenTicks {
			answering++
		}
	}
	return answering > len(voters)/2
}

// LinksOf returns what a member, which may be this node, has last said about its links. If this node doesn't hear it,
// or its check has failed, that link is broken.
func (t *Tracker) LinksOf(id member.ID) (links Links) {
	ls := &t.links
	ls.mu.Lock()
	defer ls.mu.Unlock()
	switch l := ls.byID[id]; {
	case id == ls.self:
		return ls.own
	case l == nil:
		return links
	case l.unanswered >= brokenTicks && l.downFor == 0 && l.unsettled == 0, l.check.hasFailed():
		links = l.report.Links
		links.Broken.In, links.Suspect.In, links.Unsteady = max(1, links.Broken.In), max(1, links.Suspect.In), true
		return links
	default:
		return l.report.Links
	}
}

// Unreached returns the nodes that a member has been unable to call for some seconds, although they are up.
func (t *Tracker) Unreached(from member.ID) (ids []member.ID) {
	unanswered := t.links.reportOf(from).Unanswered
	for _, to := range slices.Sorted(maps.Keys(unanswered)) {
		isUp := to == t.cfg.Self.ID
		t.links.with(to, func(l *link) { isUp = l.downFor == 0 && l.unsettled == 0 })
		if isUp && unanswered[to] >= lastingTicks {
			ids = append(ids, to)
		}
	}
	return ids
}

// Package peers tracks the addresses and state of the other nodes in a cluster. Once a second, each node polls all the
// others for their [Status].
//
// To use it:
//
//  1. Create a [Tracker] with [New], and start its port with [Tracker.Handlers].
//  2. Once the node is in a cluster, call [Tracker.Run] and [Tracker.WatchLinks]. Until then, use [Tracker.Ask] to find
//     a cluster.
//
// The package guarantees the following:
//
//   - A status carries the time at which this node requested it, so it reflects everything that the peer had applied by
//     then.
//   - If another node has taken over a member's address, calls to the member never reach it.
//   - A node may move to a new address, but if two processes run as the same node, the older one remains the member.
//     The newer one receives an error, because a voter must have only one disk.
package peers

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/time/rate"

	"github.com/rlstore/rlstore/raftnode/clustertime"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/mesh"
)

const (
	// ReachableFor is how long a peer counts as reachable after a successful status request.
	ReachableFor = 3 * time.Second
	// MaxJoiners is how many joiners a node remembers.
	MaxJoiners = 128
)

// Config configures a [Tracker].
type Config struct {
	Self        member.Member   // this node
	Members     []member.Member // the members saved by the previous run
	Port        *mesh.Port
	SteadyClock *clustertime.SteadyClock
	// Status returns the status of this node. The tracker adds Member, ProcessID, Speed and Joiners.
	Status func() Status
	// RaftMembers returns the members of the cluster with the addresses at which they joined. It
	// returns nil while this node does not know all of them.
	RaftMembers func() []member.Member
	// RemovalBegun reports whether the cluster has removed a node, or has begun to.
	RemovalBegun func(id member.ID) bool
	// OnChange runs whenever the members or their addresses may have changed. [Tracker.Run] calls it
	// every second.
	OnChange func()
	// OnStatus, if set, gets each status that a member sends, in a request or in an answer.
	OnStatus func(*Status)
	// OnFatal gets an error if this process must end, because an older one runs as the same node.
	OnFatal func(error)
	Logger  *slog.Logger
}

// Tracker holds what a node knows about the others. See the package comment.
type Tracker struct {
	cfg              Config
	processID        string        // random at each start
	serial           atomic.Uint64 // see [Status.Serial]
	duplicateWarning rate.Sometimes
	askNow           chan struct{} // makes Run ask at once, so that a restarted node isn't reported as down
	links            links
	lags             lags
	speedometer      speedometer

	mu      sync.Mutex                  // guards the rest
	members map[member.ID]*peer         // by id, this node included
	joiners map[member.Member]time.Time // when each last asked; see Joiners
	claims  map[uint32]claim            // by group
	tenures map[uint32]tenure           // by group

	rejection  string // see DuplicateWarning
	rejected   member.Member
	rejectedAt time.Time
}

// peer is what a node knows about one other node.
type peer struct {
	// Status is the last answer. Its Member and MustNotLead are newer if the peer has sent a request since then.
	Status
	lastHeard     time.Time // when its last message arrived; initially, when this node learned of it
	wasHeard      bool      // any message has arrived since this process started
	isDown        bool      // its process has ended since lastHeard
	ignoreBefore  time.Time // answers to earlier requests are ignored
	configProblem string    // why the last request failed; see recordConfigProblem
}

func isRecent(t time.Time) bool { return time.Since(t) < ReachableFor }

// New returns the tracker of a node.
func New(cfg Config) *Tracker {
	t := &Tracker{
		cfg: cfg, processID: fmt.Sprintf("%016x", rand.Uint64()),
		duplicateWarning: rate.Sometimes{Interval: time.Minute}, askNow: make(chan struct{}, 1),
		members: map[member.ID]*peer{}, joiners: map[member.Member]time.Time{}, claims: map[uint32]claim{},
		tenures: map[uint32]tenure{}, links: links{self: cfg.Self.ID},
		lags:        lags{self: cfg.Self.ID, byGroup: map[uint32]*commits{}},
		speedometer: speedometer{self: cfg.Self.ID, pings: map[member.ID]pings{}},
	}
	t.Track([]member.Member{cfg.Self}) // first, because its addresses on disk may be old
	t.Track(cfg.Members)
	return t
}

// Track adds members. It keeps the addresses of known ones.
func (t *Tracker) Track(members []member.Member) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, m := range members {
		if t.members[m.ID] == nil {
			t.members[m.ID] = &peer{Status: Status{Member: m}, lastHeard: time.Now()}
		}
	}
}

// syncMembers adds the nodes that have joined the cluster, and forgets those that have left it.
func (t *Tracker) syncMembers() {
	joined := t.cfg.RaftMembers()
	if joined == nil {
		return
	}
	t.Track(joined)
	t.mu.Lock()
	defer t.mu.Unlock()
	for id := range t.members {
		if id != t.cfg.Self.ID && !slices.ContainsFunc(joined, func(m member.Member) bool { return m.ID == id }) {
			delete(t.members, id)
			t.cfg.Logger.Info("a node is no longer a member", "peer", id)
		}
	}
}

// Member returns the addresses of a member.
func (t *Tracker) Member(id member.ID) (m member.Member, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p := t.members[id]; p != nil {
		return p.Member, true
	}
	return m, false
}

// ServerAddr returns the address at which the Raft library reaches a member.
func (t *Tracker) ServerAddr(id raft.ServerID) (raft.ServerAddress, error) {
	m, ok := t.Member(member.ID(id))
	if !ok {
		return "", fmt.Errorf("the address of node %s is unknown", id)
	}
	return raft.ServerAddress(mesh.AddrOf(string(m.ID), m.Raft)), nil
}

// Members returns all members, this node included, sorted by id.
func (t *Tracker) Members() (list []member.Member) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(t.members)) {
		list = append(list, t.members[id].Member)
	}
	return list
}

// Others returns all members except this node, sorted by id.
func (t *Tracker) Others() []member.Member {
	return slices.DeleteFunc(t.Members(), func(m member.Member) bool { return m.ID == t.cfg.Self.ID })
}

// Joiners returns the nodes that have asked this node recently and are not members, sorted by id.
// Until this node is in a cluster, these are other nodes without one. After that, they are nodes that want
// to join.
func (t *Tracker) Joiners() []member.Member {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.joiners, func(m member.Member, asked time.Time) bool {
		return !isRecent(asked) || t.members[m.ID] != nil
	})
	return slices.SortedFunc(maps.Keys(t.joiners), func(x, y member.Member) int {
		return cmp.Or(cmp.Compare(x.ID, y.ID), strings.Compare(x.Raft, y.Raft))
	})
}

// addJoiner remembers a joiner, unless it could never join. If the list is full, addJoiner evicts another entry
// at random. Each node asks again every second, so an attacker can't keep it off the list forever.
func (t *Tracker) addJoiner(m member.Member) {
	if r := m.ToAPI(); m.Raft == "" || r.Check() != nil || t.cfg.RemovalBegun(m.ID) {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, known := t.joiners[m]; !known && len(t.joiners) == MaxJoiners {
		delete(t.joiners, slices.Collect(maps.Keys(t.joiners))[rand.IntN(MaxJoiners)])
	}
	t.joiners[m] = time.Now()
}

// Status returns the last answer of another member. If the member is unreachable, ok is false and only
// Problem may be set.
func (t *Tracker) Status(id member.ID) (s Status, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch p := t.members[id]; {
	case p == nil:
		return s, false
	case !isRecent(p.AskedAt):
		return Status{Problem: p.configProblem}, false
	default:
		return p.Status, true
	}
}

// IsCaughtUp reports whether another member has recently caught up with a group, and [Status.CanStore] it.
// Promotions and leadership transfers need that.
func (t *Tracker) IsCaughtUp(id member.ID, group uint32) bool {
	s, _ := t.Status(id)
	return slices.Contains(s.caughtUp, group)
}

// LeaderOf returns the leader of a group according to the other members: the one with the highest
// term.
func (t *Tracker) LeaderOf(group uint32) (id member.ID) {
	var term uint64
	for _, m := range t.Members() {
		s, _ := t.Status(m.ID)
		if r, ok := s.Replica(group); ok && r.Leader != "" && r.Term >= term {
			id, term = r.Leader, r.Term
		}
	}
	return id
}

// IsSilent reports whether a member has sent neither a request nor an answer recently. A member that this node has
// only just learned of does not count as unresponsive.
func (t *Tracker) IsSilent(id member.ID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.members[id]
	return p != nil && p.isSilent()
}

func (p *peer) isSilent() bool { return p.isDown || !isRecent(p.lastHeard) }

// Silences says for how long each unresponsive member has been so, or since this process knows it.
func (t *Tracker) Silences() map[member.ID]time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	silences := map[member.ID]time.Duration{}
	for id, p := range t.members {
		if id != t.cfg.Self.ID && p.isSilent() {
			silences[id] = time.Since(p.lastHeard)
		}
	}
	return silences
}

// Unheard returns the unresponsive members that this process has never heard from.
func (t *Tracker) Unheard() (ids []member.ID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for id, p := range t.members {
		if id != t.cfg.Self.ID && p.isSilent() && !p.wasHeard {
			ids = append(ids, id)
		}
	}
	return ids
}

// MarkDown records that a member's process has ended. The member is unreachable until it answers again.
func (t *Tracker) MarkDown(id member.ID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p := t.members[id]; p != nil {
		p.isDown, p.AskedAt, p.ignoreBefore = true, time.Time{}, time.Now()
	}
}

package group

import (
	"sync"
	"time"

	"github.com/rlstore/rlstore/raftnode/fitness"
	"github.com/rlstore/rlstore/raftnode/member"
)

// A node may look healthy, and still fail to keep a group. Balancing then waits before it tries that node again.

const (
	// firstRetryAfter is the least time between the first and the second time that balancing hands a group to a node.
	firstRetryAfter = 10 * time.Second
	// A node that loses a group by being unresponsive twice within silenceMemory stays a follower for silencePenalty,
	// at first.
	silenceMemory  = 30 * time.Minute
	silencePenalty = 10 * time.Minute
)

type pastLeaders struct {
	sync.Mutex
	byID map[member.ID]*pastLeader
}

// pastLeader is how one process has fared with a group. A restart clears it.
type pastLeader struct {
	processID           string
	handovers, silences fitness.Penalty
	silentAt            time.Time
}

// withPast passes f the past of another node, unless that is unreachable.
func (g *Group) withPast(id member.ID, f func(*pastLeader)) {
	status, ok := g.peers.Status(id)
	if !ok {
		return
	}
	all := &g.pastLeaders
	all.Lock()
	defer all.Unlock()
	if all.byID == nil {
		all.byID = map[member.ID]*pastLeader{}
	}
	if past := all.byID[id]; past == nil || past.processID != status.ProcessID {
		all.byID[id] = &pastLeader{processID: status.ProcessID}
	}
	f(all.byID[id])
}

func (g *Group) hasPenalty(id member.ID) (has bool) {
	g.withPast(id, func(p *pastLeader) { has = p.handovers.InForce() || p.silences.InForce() })
	return has
}

// noteHandover matters only if the target fails, and this node leads again.
func (g *Group) noteHandover(target member.ID) {
	g.withPast(target, func(p *pastLeader) { p.handovers.Impose(firstRetryAfter) })
}

// noteSilentLeader runs on each follower, because any of them may lead next.
func (g *Group) noteSilentLeader(id member.ID) {
	g.withPast(id, func(p *pastLeader) {
		if time.Since(p.silentAt) < silenceMemory {
			p.silences.Impose(silencePenalty)
			g.logger.Info("the leader is unresponsive again, so it stays a follower for a while", "leader", id)
		}
		p.silentAt = time.Now()
	})
}

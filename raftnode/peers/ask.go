package peers

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/mesh"
)

// askEvery is how often a node requests each peer's status. It is also the request's timeout.
const askEvery = time.Second

// Run asks every other member for its status once a second, until ctx ends. While hurry returns
// true, it asks five times a second.
func (b *Book) Run(ctx context.Context, hurry func() bool) {
	for {
		start := time.Now()
		b.AskAll(ctx)
		interval := askEvery
		if hurry() {
			interval /= 5
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(time.Until(start.Add(interval))):
		}
	}
}

// AskAll asks every other member for its status once.
func (b *Book) AskAll(ctx context.Context) {
	b.syncMembers()
	b.save()
	var wg sync.WaitGroup
	for _, m := range b.Others() {
		wg.Go(func() { _, _ = b.Ask(ctx, m) })
	}
	wg.Wait()
}

// Ask sends this node's status to another node, and returns the other's. If to has no ID, any node
// at the address may answer.
func (b *Book) Ask(ctx context.Context, to member.Member) (s Status, err error) {
	callCtx, cancel := context.WithTimeout(ctx, askEvery)
	defer cancel()
	own := b.status()
	asked, before := time.Now(), b.cfg.Clock.Now()
	err = b.Call(callCtx, to, methodStatus, own, &s)
	b.recordCertificateProblem(to.ID, err)
	if err != nil {
		return s, err
	}
	s.Asked, s.ClockAhead = asked, s.Clock-(before+b.cfg.Clock.Now())/2
	for _, r := range own.Replicas {
		if theirs, ok := s.Replica(r.Group); ok && !theirs.Lost && theirs.Applied+MaxLag >= r.Commit {
			s.caughtUp = append(s.caughtUp, r.Group)
		}
	}
	if s.OtherAt != "" && s.ClusterID == own.ClusterID {
		b.cfg.OnFatal(duplicateNodeError(own.ID, s.OtherAt, "this one"))
	}
	if other := b.record(ctx, s, own.ClusterID); other != "" {
		return s, duplicateNodeError(s.ID, other, "the one at "+s.Raft)
	}
	return s, nil
}

// recordCertificateProblem remembers whether a request to a member failed because of a certificate.
func (b *Book) recordCertificateProblem(id member.ID, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if p := b.members[id]; p != nil {
		p.certificateProblem = ""
		if cause := mesh.CertificateError(err); cause != nil {
			p.certificateProblem = cause.Error() + ". Replace the files in its --certs-dir"
		}
	}
}

// status returns the status of this node.
func (b *Book) status() Status {
	s := b.cfg.Status()
	s.Member, s.Process = b.cfg.Self, b.process
	if s.ClusterID == "" {
		s.NewNodes = b.NewNodes()
	}
	return s
}

// handleStatus answers methodStatus.
func (b *Book) handleStatus(ctx context.Context, from mesh.Node, req []byte) ([]byte, error) {
	own := b.status()
	var s Status
	if json.Unmarshal(req, &s) == nil { // hasMoved sends no status
		own.OtherAt = b.record(ctx, s, own.ClusterID)
	}
	own.YouAreRemoved = b.cfg.IsRemoved(member.ID(from.NodeID))
	return json.Marshal(own)
}

// record stores another node's status if that node is in the given cluster. If two processes run as the same
// node, record ignores the newer one and returns the address of the older one.
func (b *Book) record(ctx context.Context, s Status, cluster string) (other string) {
	if s.ID == b.cfg.Self.ID || s.ClusterID != cluster {
		return ""
	}
	known, ok := b.Member(s.ID)
	if cluster == "" || !ok {
		if r := s.Member.Request(); s.Raft != "" && r.Check() == nil && !b.cfg.IsRemoved(s.ID) {
			b.addNew(s.Member)
		}
		return ""
	}
	if known.Raft != s.Raft {
		moved, err := b.hasMoved(ctx, known, s)
		switch {
		case err != nil:
			return ""
		case !moved:
			b.duplicateWarning.Do(func() {
				b.cfg.Logger.Error("two processes are running with the same node identity; ignoring the newer one. "+
					"Stop it, or start it with an empty data directory",
					"peer", s.ID, "raft", known.Raft, "ignored", s.Raft)
			})
			return known.Raft
		}
	}
	defer b.save()
	b.mu.Lock()
	defer b.mu.Unlock()
	p := b.members[s.ID]
	if p == nil || p.Member != known {
		return "" // it has changed meanwhile; the next status comes in a second
	}
	switch {
	case s.Asked.IsZero(): // the peer's own request, which may be arbitrarily old
		p.Member, p.Draining = s.Member, s.Draining
	case s.Asked.Before(p.ignoreBefore):
		return ""
	default:
		p.Status, p.ignoreBefore = s, s.Asked
	}
	p.lastHeard = time.Now()
	if s.Raft != known.Raft {
		b.cfg.Logger.Info("a peer has new addresses", "peer", s.ID, "raft", s.Raft, "http", s.HTTP)
	}
	return ""
}

// hasMoved reports whether a member has left its old address, meaning that no other process answers there
// under its id. It fails only if ctx ends.
func (b *Book) hasMoved(ctx context.Context, known member.Member, s Status) (bool, error) {
	callCtx, cancel := context.WithTimeout(ctx, askEvery*3/4) // ctx may end after askEvery, see Ask
	defer cancel()
	var old Status
	if err := b.Call(callCtx, known, methodStatus, nil, &old); err != nil {
		return true, ctx.Err()
	}
	return old.ClusterID != s.ClusterID || old.Process == s.Process, nil
}

// duplicateNodeError is the error if another process, at addr, runs as the same node. Neither can
// replace the other, because its disk may lack entries that the other one has confirmed.
func duplicateNodeError(id member.ID, addr, refused string) error {
	return fmt.Errorf("two processes are running as node %s: the other one is responding at %s and will keep running; "+
		"leave %s stopped, or start it with an empty data directory", id, addr, refused)
}

package peers

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/mesh"
	"github.com/rlstore/rlstore/raftnode/rpc"
)

// askEvery is how often a node requests each peer's status. It is also the request's timeout.
const askEvery = time.Second

// Run asks every other member for its status once a second, until ctx ends. A round ends when all have
// answered or timed out, and then Run calls afterRound. While afterRound returns true, Run asks up to five times
// a second.
func (t *Tracker) Run(ctx context.Context, afterRound func() (pollFaster bool)) {
	for {
		start := time.Now()
		t.AskAll(ctx)
		interval := askEvery
		if pollFaster := afterRound(); pollFaster || t.awaitsCatchUp() {
			interval /= 5
		}
		select {
		case <-ctx.Done():
			return
		case <-t.askNow:
		case <-time.After(time.Until(start.Add(interval))):
		}
	}
}

// awaitsCatchUp reports whether a peer is behind. Once it is ready, a rolling restart goes on, so the others must know
// soon.
func (t *Tracker) awaitsCatchUp() bool {
	return slices.ContainsFunc(t.Others(), func(m member.Member) bool {
		s, ok := t.Status(m.ID)
		return ok && len(s.behind) > 0
	})
}

// AskAll updates the list of members, and then asks every other member for its status once.
func (t *Tracker) AskAll(ctx context.Context) {
	t.syncMembers()
	t.cfg.OnChange()
	t.askOthers(ctx)
}

func (t *Tracker) askOthers(ctx context.Context) {
	var wg sync.WaitGroup
	for _, m := range t.Others() {
		wg.Go(func() { _, _ = t.Ask(ctx, m) })
	}
	wg.Wait()
}

// Ask sends this node's status to another node, and records and returns the other's. If to has no ID,
// any node at the address may answer.
func (t *Tracker) Ask(ctx context.Context, to member.Member) (s Status, err error) {
	callCtx, cancel := context.WithTimeout(ctx, askEvery)
	defer cancel()
	own := t.ownStatus()
	asked, before := time.Now(), t.cfg.SteadyClock.Now()
	err = rpc.Call(callCtx, t.cfg.Port, to, rpc.MethodStatus, own, &s)
	t.recordConfigProblem(to.ID, err)
	if err != nil {
		return s, err
	}
	s.AskedAt, s.HeardAt = asked, t.cfg.SteadyClock.Now()
	s.WallOffset = s.WallClock - (before+s.HeardAt)/2
	t.lags.observe(&s, &own)
	if s.DuplicateAt != "" && s.ClusterID == own.ClusterID {
		t.cfg.OnFatal(duplicateNodeError(own.Member, s.DuplicateAt))
	}
	if firstAt := t.record(ctx, s, own.ClusterID); firstAt != "" {
		return s, duplicateNodeError(s.Member, firstAt)
	}
	return s, nil
}

// AskIfUnheard is like [Tracker.Ask], but neither node records the other unless the answer comes from one of the
// [Tracker.Unheard] members. Any other member at an unexpected address may be a stale copy.
func (t *Tracker) AskIfUnheard(ctx context.Context, to member.Member) (s Status, err error) {
	callCtx, cancel := context.WithTimeout(ctx, askEvery)
	defer cancel()
	err = rpc.Call(callCtx, t.cfg.Port, to, rpc.MethodStatus, nil, &s)
	if err != nil || !slices.Contains(t.Unheard(), s.ID) {
		return s, err
	}
	return t.Ask(ctx, to)
}

// recordConfigProblem remembers why a request to a member failed, if the member is running but misconfigured.
func (t *Tracker) recordConfigProblem(id member.ID, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p := t.members[id]; p != nil {
		p.configProblem = configProblem(err)
	}
}

// configProblem returns the cause and the fix for a failed request, or "" if the member may simply be down.
func configProblem(err error) string {
	if cause := mesh.CertificateError(err); cause != nil {
		return cause.Error() + ". Check its --certs-dir"
	}
	refused, ok := errors.AsType[*mesh.RefusedError](err)
	switch {
	case ok && refused.NeedsUpgrade():
		return refused.Error() + ". Upgrade it, and keep its data directory"
	case ok && !refused.Retryable:
		return refused.Error() + ". Check its --data-dir and its version, or replace the node"
	}
	return ""
}

// ownStatus returns the status of this node.
func (t *Tracker) ownStatus() Status {
	serial := t.serial.Add(1) // first, so that a higher one stands for a state that was read after this call began
	s := t.cfg.Status()
	s.Member, s.ProcessID, s.Serial = t.cfg.Self, t.processID, serial
	s.Speed = new(t.Speed())
	if s.ClusterID == "" {
		s.Joiners = t.Joiners()
	}
	t.lags.record(&s)
	return s
}

// Handlers returns the handlers for other nodes' calls of [Tracker.Ask] and [Tracker.WatchLinks].
func (t *Tracker) Handlers() mesh.Handlers {
	return mesh.Handlers{rpc.MethodStatus: t.handleStatus, rpc.MethodPing: t.handlePing}
}

func (t *Tracker) handleStatus(ctx context.Context, from mesh.Identity, req []byte) ([]byte, error) {
	own := t.ownStatus()
	var s Status
	if json.Unmarshal(req, &s) == nil { // isDuplicate and AskIfUnheard send no status
		own.DuplicateAt = t.record(ctx, s, own.ClusterID)
	}
	own.YouAreRemoved = t.cfg.RemovalBegun(member.ID(from.MemberID))
	return json.Marshal(own)
}

// record stores the status of another node in the given cluster. If that node is a second process with the
// id of a member, record ignores it, and returns the address of the first process. Otherwise it returns "".
func (t *Tracker) record(ctx context.Context, s Status, cluster string) (firstAt string) {
	if s.ID == t.cfg.Self.ID || s.ClusterID != cluster {
		return ""
	}
	known, isMember := t.Member(s.ID)
	switch {
	case cluster == "" || !isMember:
		t.addJoiner(s.Member)
		return ""
	case s.Raft == known.Raft:
	case t.isDuplicate(ctx, known, s):
		t.noteDuplicate(s.Member, known.Raft)
		return known.Raft
	case ctx.Err() != nil: // isDuplicate had no time to check
		return ""
	}
	if t.cfg.OnStatus != nil {
		t.cfg.OnStatus(&s)
	}
	if t.update(known, s) && s.Member != known {
		t.cfg.Logger.Info("a peer has new addresses", "peer", s.ID, "raft", s.Raft, "http", s.HTTP)
		t.cfg.OnChange()
	}
	return ""
}

// isDuplicate reports whether a member still answers at its known address, although another process has sent s.
func (t *Tracker) isDuplicate(ctx context.Context, known member.Member, s Status) bool {
	ctx, cancel := context.WithTimeout(ctx, askEvery*3/4) // ctx may end after askEvery, see Ask
	defer cancel()
	var old Status
	err := rpc.Call(ctx, t.cfg.Port, known, rpc.MethodStatus, nil, &old)
	return err == nil && old.ClusterID == s.ClusterID && old.ProcessID != s.ProcessID
}

// update stores the status of a member. If the status is outdated, or if the
// member's addresses have changed since the caller read known, it drops the status and returns false.
func (t *Tracker) update(known member.Member, s Status) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.members[s.ID]
	if p == nil || p.Member != known {
		return false
	}
	if s.ProcessID == p.ProcessID && s.Serial < p.Serial { // a message from before a drain must not undo it
		s.MustNotLead, s.Serial = p.MustNotLead, p.Serial
	}
	switch {
	case !s.isAnswer(): // it may be arbitrarily old
		p.Member, p.MustNotLead = s.Member, s.MustNotLead
		if s.ProcessID == p.ProcessID {
			p.Serial = s.Serial
		}
		if !isRecent(p.AskedAt) {
			select {
			case t.askNow <- struct{}{}:
			default:
			}
		}
	case s.AskedAt.Before(p.ignoreBefore):
		return false
	default:
		p.Status, p.ignoreBefore = s, s.AskedAt
	}
	p.lastHeard, p.isDown = time.Now(), false
	p.wasHeard = true
	t.recordClaims(&s)
	t.lags.record(&s)
	return true
}

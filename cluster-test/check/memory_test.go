package check

import (
	"fmt"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/internal/wire"
)

// script sends batches at fixed times.
type script struct {
	*world
	s *worldShard
}

func newScript(t *testing.T) *script {
	world := defaultSetup(1)
	world.steady = true
	w := newWorld(t, 1, world)
	return &script{w, w.groups[0]}
}

// send applies a batch of takes at ns.
func (s *script) send(ns int64, session wire.Session, ids ...string) {
	s.now = ns
	view := s.catalog.View()
	b := &sentBatch{shard: s.s, heard: true, copies: 1}
	b.batch.Session = session
	set, _ := view.Policy("slow")
	b.sets = append(b.sets, set)
	b.batch.Ref("slow")
	for _, id := range ids {
		b.batch.Add(wire.Op{Kind: wire.Take, Cost: 1, Key: "k", RequestID: id})
		b.ops = append(b.ops, len(s.h.Ops))
		s.h.Ops = append(s.h.Ops, Op{Client: 1, Call: s.now, Kind: Take, Policy: "slow", Key: "k", Cost: 1, RequestID: id, Greedy: true})
	}
	s.pending = append(s.pending, b)
	s.commitSome(s.s, 100)
	s.now += 1e9
}

// last returns the last answer, or its error code.
func (s *script) last() string {
	op := &s.h.Ops[len(s.h.Ops)-1]
	if op.Outcome != Done {
		return string(op.Code)
	}
	return fmt.Sprintf("duplicate=%v index=%d", op.Answer.Duplicate, op.Answer.Commit.Index)
}

func (s *script) want(t *testing.T, what, want string) {
	t.Helper()
	if got := s.last(); got != want {
		t.Errorf("%s: the store says %s, want %s", what, got, want)
	}
}

func TestTheOracleForgetsRequestIDsWhenTheStoreDoes(t *testing.T) {
	s := newScript(t)
	const start = 10e9
	s.send(start, wire.Session{}, "id")
	first := s.last()
	s.send(start+fsm.DedupWindow-1, wire.Session{}, "id")
	s.want(t, "the last nanosecond of the window", "duplicate=true "+first[len("duplicate=false "):])
	s.send(start+fsm.DedupWindow, wire.Session{}, "id")
	s.want(t, "after the window", fmt.Sprintf("duplicate=false index=%d", s.s.index))
	if r := mustPass(t, 1, s.input()); r.Duplicates != 1 {
		t.Errorf("%d duplicates", r.Duplicates)
	}
}

// A session repeats an answer until it is acknowledged, or until the session has been idle for too long.
func TestTheOracleForgetsSessionsWhenTheStoreDoes(t *testing.T) {
	s := newScript(t)
	session := func(seq, acked uint64) wire.Session { return wire.Session{ID: [16]byte{1}, Seq: seq, Acked: acked} }
	const start = 10e9
	s.send(start, session(1, 0), "")
	first := s.last()
	s.send(start+fsm.SessionWindow-1, session(1, 0), "")
	s.want(t, "a repetition", first)
	s.h.Ops[0].Return = s.h.Ops[1].Return // one operation, sent twice
	s.h.Ops = s.h.Ops[:1]
	s.send(start+fsm.SessionWindow, session(2, 1), "")
	s.send(start+fsm.SessionWindow, session(1, 0), "")
	s.want(t, "an acknowledged number", string(api.SessionStale))
	for seq := range uint64(fsm.MaxSessionReplies) {
		s.send(start+fsm.SessionWindow, session(3+seq, 1), "")
	}
	s.want(t, "too many answers", string(api.TooManyRequests))
	s.send(start+2*fsm.SessionWindow, session(2, 0), "")
	s.want(t, "a number of a session that is over", fmt.Sprintf("duplicate=false index=%d", s.s.index))
	if r := mustPass(t, 1, s.input()); r.Replayed != 1 || r.Failed != 2 {
		t.Errorf("%d replayed, %d failed", r.Replayed, r.Failed)
	}
}

func TestClusterTimeMayBeFastWithinTheSlack(t *testing.T) {
	world := hotKeysSetup()
	world.fast = 1
	in := newWorld(t, 5, world).run(400).input()
	if r := Check(in); r.ByKind[TimeRanAhead] == 0 {
		t.Error("a clock that runs fast by 1 percent is not found")
	}
	in.Slack = 1 << 40
	if err := Check(in).Err(); err != nil {
		t.Errorf("within the slack: %v", err)
	}
}

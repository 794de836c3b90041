package recovery

import (
	"cmp"
	"fmt"
	"os"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/replica"
)

// state is the catalog or a shard as of one log entry.
type state struct {
	Group
	machine replica.StateMachine
	catalog *catalogfsm.Machine // nil for a shard
	shard   *fsm.Machine        // nil for the catalog

	timestampedAt time.Time // the time of day of the machine's timestamp, or later; zero if unknown
	children      []*state  // from the forks in the log
}

func newState(group uint32) *state {
	s := &state{Group: Group{ID: group}}
	if group == 0 {
		s.catalog = catalogfsm.New()
		s.machine = replica.Adapt(s.catalog)
	} else {
		s.shard = fsm.New(group, fsm.Options{})
		s.machine = replica.Adapt(s.shard)
	}
	return s
}

// child returns a shard that s has forked at its last entry.
func (s *state) child(id uint32, m *fsm.Machine) *state {
	g := Group{ID: id, From: s.From, Parent: cmp.Or(s.Parent, s.ID), Index: s.Index, Term: s.Term, Time: s.Time}
	g.CutOff = true // its own log may go on
	return &state{Group: g, machine: replica.Adapt(m), shard: m}
}

// load loads the newest intact snapshot and applies the entries after it. It returns what it
// could not read, and an error if this version of rlstore can't recover the state.
func (s *state) load(src *source) (damage []error, err error) {
	s.From = src.path
	files, err := src.SnapshotFiles(s.ID)
	if err != nil {
		damage = append(damage, err)
	}
	for _, f := range files {
		if err := s.loadSnapshot(f.StatePath()); err != nil {
			damage = append(damage, fmt.Errorf("%s: %w", f.StatePath(), err))
			continue
		}
		s.Index, s.Term, s.timestampedAt = f.Index, f.Term, f.TakenAt()
		break
	}
	if s.Index == 0 {
		s.loadFork(src)
	}
	logs, err := src.Entries(s.ID, s.Index)
	if err != nil {
		damage = append(damage, err)
		s.CutOff = true
	}
	for _, l := range logs {
		if l.Term < s.Term {
			break // the snapshot replaced these entries
		}
		s.Index, s.Term, s.Time = l.Index, l.Term, l.AppendedAt
		if l.Type == raft.LogCommand {
			result, err := s.machine.Apply(l.Index, l.Data)
			if err != nil {
				return damage, fmt.Errorf("entry %d of %s in %s: %w; "+
					"use the newest version of rlstore that ran in this cluster",
					l.Index, describe.ShardName(s.ID), src.path, err)
			}
			s.timestampedAt = l.AppendedAt
			if a, ok := result.(*fsm.Applied); ok && a.Forked != nil {
				s.children = append(s.children, s.child(a.Forked.Child, a.Forked.Machine))
			}
		}
	}
	s.CutOff = s.CutOff || len(files) > 0 && files[0].Index > s.Index
	return damage, nil
}

// loadFork gets the state with which the log begins from the parent's log, if the shard was too new for a snapshot.
func (s *state) loadFork(src *source) {
	for _, f := range src.node.Forks {
		if f.Child != s.ID {
			continue
		}
		parent := newState(f.Parent)
		_, _ = parent.load(src) // its problems are reported when it is loaded for its own sake
		for _, c := range parent.children {
			if c.ID == s.ID {
				s.Index, s.Term, s.Time, s.machine, s.shard = c.Index, c.Term, c.Time, c.machine, c.shard
			}
		}
	}
}

func (s *state) loadSnapshot(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	return s.machine.LoadSnapshot(f)
}

// save writes the state as the snapshot of a group with one member and an empty log.
func (s *state) save(dir *disk.Dir, self member.Member) error {
	seed := replica.Seed{Group: s.ID, Index: s.Index, Term: s.Term, Voters: []member.Member{self}, State: s.machine.Capture()}
	defer seed.State.Release()
	return seed.Write(dir)
}

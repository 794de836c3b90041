package recovery

import (
	"fmt"
	"os"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/describe"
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

	stampedAt time.Time // the time of day of the machine's stamp, or later; zero if unknown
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

// load loads the newest intact snapshot and applies the entries after it. It returns what it
// could not read, and an error if this version of rlstore can't recover the state.
func (s *state) load(src *source) (damage []error, err error) {
	files, err := src.SnapshotFiles(s.ID)
	if err != nil {
		damage = append(damage, err)
	}
	for _, f := range files {
		if err := s.loadSnapshot(f.StatePath()); err != nil {
			damage = append(damage, fmt.Errorf("%s: %w", f.StatePath(), err))
			continue
		}
		s.Index, s.Term, s.stampedAt = f.Index, f.Term, f.TakenAt()
		break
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
		if l.Type == raft.LogCommand {
			if _, err := s.machine.Apply(l.Index, l.Data); err != nil {
				return damage, fmt.Errorf("entry %d of %s in %s: %w; "+
					"use the newest version of rlstore that ran in this cluster",
					l.Index, describe.ShardName(s.ID), src.path, err)
			}
			s.stampedAt = l.AppendedAt
		}
		s.Index, s.Term, s.Time = l.Index, l.Term, l.AppendedAt
	}
	s.From = src.path
	s.CutOff = s.CutOff || len(files) > 0 && files[0].Index > s.Index
	return damage, nil
}

func (s *state) loadSnapshot(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	return s.machine.LoadSnapshot(f)
}

// completeReport counts the policies or buckets. A lost group starts over as a new one.
func (s *state) completeReport() {
	if s.Index == 0 {
		s.Group = Group{ID: s.ID, Lost: true, Index: 1, Term: 1}
	}
	if s.catalog != nil {
		s.Policies = s.catalog.View().PolicyCount()
	} else {
		s.Buckets = s.shard.Stats().Buckets
	}
}

// save writes the state as the snapshot of a group with one member and an empty log.
func (s *state) save(dir *disk.Dir, self member.Member) error {
	seed := replica.Seed{Group: s.ID, Index: s.Index, Term: s.Term, Voters: []member.Member{self}, Machine: s.machine}
	return seed.Write(dir)
}

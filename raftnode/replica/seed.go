package replica

import (
	"errors"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/member"
)

// Seed is the state with which a group begins, if that doesn't come from its own log.
type Seed struct {
	Group       uint32
	Index, Term uint64
	Voters      []member.Member
	Machine     StateMachine
}

// Write creates the files of the group: a snapshot, and an empty log.
func (s Seed) Write(d disk.Disk) error {
	log, err := d.OpenLog(s.Group, true)
	if err != nil {
		return err
	}
	if err := errors.Join(log.SetUint64(disk.KeyTerm, s.Term), log.Close()); err != nil {
		return err
	}
	snaps, err := d.OpenSnapshots(s.Group, hclog.NewNullLogger())
	if err != nil {
		return err
	}
	sink, err := snaps.Create(raft.SnapshotVersionMax, s.Index, s.Term, configurationOf(s.Voters), 1, &raft.InmemTransport{})
	if err != nil {
		return err
	}
	state := s.Machine.Capture()
	defer state.Release()
	return disk.WriteSnapshot(sink, state)
}

func configurationOf(voters []member.Member) (c raft.Configuration) {
	for _, m := range voters {
		c.Servers = append(c.Servers, raft.Server{
			Suffrage: raft.Voter, ID: raft.ServerID(m.ID), Address: raft.ServerAddress(m.Raft),
		})
	}
	return c
}

package replica

import (
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/snapshot"
)

// Seed is the state with which a group begins, if that doesn't come from its own log.
type Seed struct {
	Group       uint32
	Index, Term uint64
	Voters      []member.Member
	State       snapshot.Capture
}

// Write creates the files of the group: an empty log, and a snapshot.
func (s *Seed) Write(d disk.Disk) error {
	snaps, err := s.CreateFiles(d)
	if err != nil {
		return err
	}
	return s.WriteSnapshot(snaps)
}

// CreateFiles is the first half of [Seed.Write]. It needs only the group and the term.
func (s *Seed) CreateFiles(d disk.Disk) (disk.Snapshots, error) {
	log, err := d.OpenLog(s.Group, true)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(log.SetUint64(disk.KeyTerm, s.Term), log.Close()); err != nil {
		return nil, err
	}
	return d.OpenSnapshots(s.Group, hclog.NewNullLogger())
}

// WriteSnapshot is the second half of [Seed.Write].
func (s *Seed) WriteSnapshot(snaps disk.Snapshots) error {
	sink, err := snaps.Create(raft.SnapshotVersionMax, s.Index, s.Term, configurationOf(s.Voters), 1, &raft.InmemTransport{})
	if err != nil {
		return err
	}
	return disk.WriteSnapshot(sink, s.State)
}

// WriteSeed writes the snapshot of [Config.Seed] while the replica runs, unless it has one by now.
func (r *Replica) WriteSeed() error {
	if list, err := r.snapshots.List(); err != nil || len(list) > 0 {
		return err
	}
	if r.isStillShort(&r.ownShortage) {
		return errDiskFull
	}
	return r.writeIfItFits(r.cfg.Seed.State, func() error { return r.cfg.Seed.WriteSnapshot(r.snapshots) })
}

// visibleSnapshots returns the snapshots as the Raft library sees them.
func (r *Replica) visibleSnapshots() disk.Snapshots {
	if r.cfg.Seed != nil {
		return seededSnapshots{r.snapshots, r.cfg.Seed}
	}
	return r.snapshots
}

// seededSnapshots shows the Raft library a seed's snapshot before it is written. Nobody can read it until then, so a
// follower that needs it has to wait.
type seededSnapshots struct {
	disk.Snapshots
	seed *Seed
}

func (s seededSnapshots) List() ([]*raft.SnapshotMeta, error) {
	if list, err := s.Snapshots.List(); err != nil || len(list) > 0 {
		return list, err
	}
	return []*raft.SnapshotMeta{{
		Version: raft.SnapshotVersionMax, Index: s.seed.Index, Term: s.seed.Term,
		Configuration: configurationOf(s.seed.Voters), ConfigurationIndex: 1,
	}}, nil
}

func (s seededSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if id == "" {
		return nil, nil, errors.New("the first snapshot is still being written")
	}
	return s.Snapshots.Open(id)
}

// Replay brings a new state machine to an entry that a closed replica has applied. It returns the entry and its result.
func Replay(d disk.Disk, group uint32, m StateMachine, index uint64) (entry raft.Log, result any, err error) {
	snaps, err := d.OpenSnapshots(group, hclog.NewNullLogger())
	if err != nil {
		return entry, nil, err
	}
	covered, err := loadNewestSnapshot(snaps, m)
	if err != nil {
		return entry, nil, err
	}
	log, err := d.OpenLog(group, false)
	if err != nil {
		return entry, nil, err
	}
	for i := covered + 1; i <= index && err == nil; i++ {
		if err = log.GetLog(i, &entry); err == nil && entry.Type == raft.LogCommand {
			result, err = m.Apply(i, entry.Data)
		}
	}
	if covered >= index || errors.Is(err, raft.ErrLogNotFound) {
		err = fmt.Errorf("%w: the log of %s no longer leads to entry %d", disk.ErrDamaged, describe.ShardName(group), index)
	}
	return entry, result, errors.Join(err, log.Close())
}

func loadNewestSnapshot(snaps disk.Snapshots, m StateMachine) (index uint64, err error) {
	list, err := snaps.List()
	if err != nil || len(list) == 0 {
		return 0, err
	}
	_, state, err := snaps.Open(list[0].ID)
	if err != nil {
		return 0, err
	}
	defer state.Close()
	return list[0].Index, m.LoadSnapshot(state)
}

func configurationOf(voters []member.Member) (c raft.Configuration) {
	for _, m := range voters {
		c.Servers = append(c.Servers, raft.Server{
			Suffrage: raft.Voter, ID: raft.ServerID(m.ID), Address: raft.ServerAddress(m.Raft),
		})
	}
	return c
}

package bootstrap

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/member"
)

// Identity is node.json, with a copy in memory.
type Identity struct {
	disk disk.Disk

	mu      sync.Mutex                    // held by Update
	current atomic.Pointer[disk.Identity] // replaced, never changed
}

// ReuseHint tells the operator how to reuse a removed node.
const ReuseHint = "to use it again, start it with an empty data directory"

// Load reads node.json and checks it against cfg. On the first start it writes the file.
func Load(data disk.Disk, cfg Config) (*Identity, error) {
	id, err := disk.ReadIdentity(data, cfg.DataDir)
	i, name := &Identity{disk: data}, cfg.Name
	i.current.Store(&id)
	switch {
	case err != nil:
		return nil, err
	case id.NodeID != "" && name != "" && id.NodeID.Name() != name:
		return nil, fmt.Errorf("data directory %s belongs to node %s, but --node-id is %s; use --node-id %[2]s or an empty directory",
			cfg.DataDir, id.NodeID, name)
	case id.Removed:
		return nil, fmt.Errorf("node %s was removed from its cluster; %s", id.NodeID, ReuseHint)
	case id.ClusterID == "" && cfg.Expect == 0 && len(cfg.Join) == 0:
		return nil, errors.New("this node is not in a cluster yet; to join one, use --join; " +
			"to start an N-node cluster, use --bootstrap-expect N, plus --join if N is more than 1")
	case id.NodeID != "":
		return i, nil
	case name == "":
		name = fmt.Sprintf("node-%08x", rand.Uint32())
	}
	return i, i.Update(func(id *disk.Identity) error { id.NodeID = member.NewID(name); return nil })
}

// Get returns the identity.
func (i *Identity) Get() disk.Identity { return *i.current.Load() }

// Update changes the identity on disk and then in memory. If change or the write fails, the
// identity stays as it was.
func (i *Identity) Update(change func(*disk.Identity) error) error {
	i.mu.Lock()
	defer i.mu.Unlock()
	next := i.Get()
	if err := change(&next); err != nil {
		return err
	}
	if err := disk.WriteIdentity(i.disk, next); err != nil {
		return err
	}
	i.current.Store(&next)
	return nil
}

// SetMembers replaces the addresses of the members.
func (i *Identity) SetMembers(members []member.Member) error {
	return i.Update(func(id *disk.Identity) error { id.Members = members; return nil })
}

// Loss returns the progress of a group's repair, or nil if it has all its data.
func (i *Identity) Loss(group uint32) *disk.Loss { return i.current.Load().LossOf(group) }

// SetLoss records the progress of a group's repair; nil means that it is repaired.
func (i *Identity) SetLoss(group uint32, loss *disk.Loss) error {
	return i.Update(func(id *disk.Identity) error {
		id.Lost = slices.DeleteFunc(slices.Clone(id.Lost), func(l disk.Loss) bool { return l.Group == group })
		if loss != nil {
			id.Lost = append(id.Lost, *loss)
		}
		return nil
	})
}

package reads

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/rpc"
)

// policyMemoryTimeout is short, because a status must not wait for a node that has just failed.
const policyMemoryTimeout = 500 * time.Millisecond

// PolicyMemory returns the bytes of each policy in one replica of each shard. It leaves out the shards that are down.
func (r *Reader) PolicyMemory(ctx context.Context) map[string]int {
	byShard := make([]map[string]int, r.cfg.Groups.Count())
	var asking sync.WaitGroup
	for id := uint32(1); int(id) < len(byShard); id++ {
		asking.Go(func() { byShard[id] = r.policyMemoryOf(ctx, id) })
	}
	asking.Wait()

	total := map[string]int{}
	for _, memory := range byShard {
		for name, bytes := range memory {
			total[name] += bytes
		}
	}
	return total
}

// policyMemoryOf returns nil if no node assigned to the shard answers.
func (r *Reader) policyMemoryOf(ctx context.Context, id uint32) (memory map[string]int) {
	local := func(s Shard) error {
		// A status must not wait for a replica that is loading a restore.
		pending := s.Machine.Stats().PendingRestoreID
		if pending == 0 || pending != r.CatalogView().LastRestoreID {
			memory = s.Machine.PolicyMemory()
		}
		return nil
	}
	remote := func(m member.Member) error {
		ctx, cancel := context.WithTimeout(ctx, policyMemoryTimeout)
		defer cancel()
		return rpc.Call(ctx, r.cfg.Port, m, rpc.MethodPolicyMemory, rpc.GroupCall[struct{}]{Group: id}, &memory)
	}
	_ = r.tryAssignedNodes(id, leaderFirst, local, remote)
	return memory
}

func policyMemoryAsAssignedNode(s Shard, _ struct{}) (map[string]int, error) {
	return s.Machine.PolicyMemory(), nil
}

// Footprints returns what each policy would have in each shard of a future slot map. It leaves out the shards that it can't
// read in time, and returns the error of the first.
func (r *Reader) Footprints(ctx context.Context, future api.SlotMap) ([]fsm.Footprint, error) {
	ctx, cancel := context.WithTimeout(ctx, rpc.TimeWithin(ctx, rpc.Timeout))
	defer cancel()
	shards := r.CatalogView().Shards()
	byShard, errs := make([][]fsm.Footprint, shards), make([]error, shards)
	var asking sync.WaitGroup
	for i := range byShard {
		asking.Go(func() { byShard[i], errs[i] = r.footprintsOf(ctx, uint32(i+1), future) })
	}
	asking.Wait()
	return slices.Concat(byShard...), cmp.Or(errs...)
}

func (r *Reader) footprintsOf(ctx context.Context, id uint32, future api.SlotMap) (footprints []fsm.Footprint, err error) {
	local := func(s Shard) (err error) {
		footprints, err = footprintsAsAssignedNode(s, future)
		return err
	}
	remote := func(m member.Member) error {
		return rpc.Call(ctx, r.cfg.Port, m, rpc.MethodFootprints, rpc.GroupCall[api.SlotMap]{Group: id, Request: future}, &footprints)
	}
	err = r.tryAssignedNodes(id, leaderLast, local, remote)
	return footprints, err
}

func footprintsAsAssignedNode(s Shard, future api.SlotMap) ([]fsm.Footprint, error) {
	routes, err := future.Table()
	if err != nil {
		return nil, err
	}
	return s.Machine.Footprints(routes), nil
}

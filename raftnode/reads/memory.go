package reads

import (
	"context"
	"sync"
	"time"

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

// policyMemoryOf returns nil if no holder of the shard answers.
func (r *Reader) policyMemoryOf(ctx context.Context, id uint32) (memory map[string]int) {
	local := func(s Shard) error {
		memory = s.Machine.PolicyMemory()
		return nil
	}
	remote := func(m member.Member) error {
		ctx, cancel := context.WithTimeout(ctx, policyMemoryTimeout)
		defer cancel()
		return rpc.Call(ctx, r.cfg.Port, m, rpc.MethodPolicyMemory, rpc.GroupCall[struct{}]{Group: id}, &memory)
	}
	_ = r.tryHolders(id, leaderFirst, local, remote)
	return memory
}

func policyMemoryAsHolder(s Shard, _ struct{}) (map[string]int, error) {
	return s.Machine.PolicyMemory(), nil
}

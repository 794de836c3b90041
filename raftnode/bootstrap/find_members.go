package bootstrap

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/rlstore/rlstore/internal/util/backoff"
	"github.com/rlstore/rlstore/raftnode/mesh"
)

// The wait between two rounds of [Bootstrap.FindMembers] doubles while a member stays unresponsive.
const (
	minFindWait = time.Second
	maxFindWait = 8 * time.Second
)

// FindMembers asks the --join addresses immediately, and again for members that this process has never heard from,
// until ctx ends. If two members have both moved, neither has another way to find the other. A member that was heard
// from has this node's address, so it makes contact when it returns.
//
// It is for a node that is in a cluster. An answer can only change the addresses of that cluster's members.
func (b *Bootstrap) FindMembers(ctx context.Context) {
	var warned sync.Map // by address
	askAll := func(ask askFunc) {
		var asking sync.WaitGroup
		for _, addr := range b.cfg.Join {
			if addr != b.cfg.Self.Raft {
				asking.Go(func() { b.askForMember(ctx, addr, ask, &warned) })
			}
		}
		asking.Wait()
	}
	askAll(b.peers.Ask)
	for wait := minFindWait; backoff.Sleep(ctx, wait) == nil && !b.nodeFile.Get().Removed; {
		if len(b.peers.Unheard()) == 0 {
			wait = minFindWait
			continue
		}
		askAll(b.peers.AskIfUnheard)
		wait = min(2*wait, maxFindWait)
	}
}

// askForMember warns once if an address points to another cluster, because this node may be in the wrong one.
func (b *Bootstrap) askForMember(ctx context.Context, addr string, ask askFunc, warned *sync.Map) {
	_, err := b.askEachWith(ctx, addr, ask)
	if refused, ok := errors.AsType[*mesh.RefusedError](err); !ok || refused.Retryable {
		return
	}
	if _, wasWarned := warned.LoadOrStore(addr, true); !wasWarned {
		b.logger.Warn("a node listed in --join rejects this node, so this node stays in its own cluster. "+
			"To move this node to another cluster, start it with an empty data directory",
			"cluster", b.nodeFile.Get().ClusterID, "error", err)
	}
}

package process

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/util/poll"
)

// Status returns what the node knows about its cluster.
func (n *Node) Status(ctx context.Context) (s api.Cluster, err error) {
	body, err := n.get(ctx, "/v1/cluster", n.Token)
	if err == nil {
		err = json.Unmarshal(body, &s)
	}
	return s, err
}

// Leader waits until all nodes of c agree that one of them leads a shard, and returns that node. Shard 0 is the
// catalog. Leave out nodes that can't answer; see [Cluster.Running].
func (c Cluster) Leader(ctx context.Context, shard uint32) (leader *Node, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	_ = poll.Until(ctx, 10*time.Millisecond, func() bool {
		leader, err = c.agreedLeader(ctx, shard)
		return err == nil
	})
	return leader, err
}

func (c Cluster) agreedLeader(ctx context.Context, shard uint32) (*Node, error) {
	var ids []string
	for _, n := range c {
		s, err := n.Status(ctx)
		if err != nil {
			return nil, err
		}
		if int(shard) >= len(s.Shards) || s.Shards[shard].Leader == nil {
			return nil, fmt.Errorf("node %s knows no leader of shard %d", n.ID, shard)
		}
		ids = append(ids, *s.Shards[shard].Leader)
	}
	ids = slices.Compact(ids)
	for _, n := range c {
		if slices.Equal(ids, []string{n.ID}) {
			return n, nil
		}
	}
	return nil, fmt.Errorf("the nodes name %v as the leader of shard %d, want one node that is up", ids, shard)
}

package raftnode

import (
	"context"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
)

// ScanUsage gives access to a policy's usage, with everything that was confirmed before the call. With a key or a tag, it
// may lack the rows of other keys.
func (n *Node) ScanUsage(ctx context.Context, policy, key string) (fsm.UsageScan, error) {
	scan, err := n.groups.BeginUsageScan(ctx, policy, key)
	if err != nil {
		return fsm.UsageScan{}, err
	}
	if scan.AwaitsRestore(n.CatalogView().LastRestoreID) {
		return fsm.UsageScan{}, api.NewProblem(api.NoLeader, "a restore is about to finish; try again")
	}
	usage := fsm.UsageScan{Read: scan.ReadUsage, Incomplete: scan.UsageGaps(key)}
	for _, s := range scan.Shards {
		usage.Shards = append(usage.Shards, s.Usage)
	}
	return usage, nil
}

// ReadCredits passes the credits that match q to visit in parts, with everything that was confirmed before the call.
func (n *Node) ReadCredits(ctx context.Context, q fsm.CreditQuery, visit func(api.CreditList) error) error {
	return n.groups.ReadCredits(ctx, q, visit)
}

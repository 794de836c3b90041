package raftnode

import "fmt"

// Some flags only count when a cluster is created.

// warnAboutIgnoredFlags logs the flags that ask for another cluster than the one that this node is in.
func (n *Node) warnAboutIgnoredFlags() {
	for _, warning := range []string{n.ignoredShards(), n.ignoredExpect()} {
		if warning != "" {
			n.logger.Warn(warning)
		}
	}
}

// ignoredShards returns a warning if --shards differs from the cluster's number, or "".
func (n *Node) ignoredShards() string {
	have := n.nodeFile.Get().Shards
	now := max(have, n.CatalogView().Shards())
	if n.cfg.ShardsIsDefault || have == 0 || have == n.cfg.Shards || now == n.cfg.Shards {
		return ""
	}
	advice := "run 'rlstore snapshot save' and restore the file into a new cluster with --shards %[1]d"
	if n.cfg.Shards > now {
		advice = "run 'rlstore cluster split --to %[1]d'"
	}
	return fmt.Sprintf("--shards %d has no effect, because the cluster was created with %d; set --shards to %[2]d, or "+advice,
		n.cfg.Shards, have)
}

// ignoredExpect returns a warning if a founder's --bootstrap-expect was changed and doesn't match the cluster's size,
// or "". It is not for the status, because the Helm chart changes the flag before the members.
func (n *Node) ignoredExpect() string {
	state, expect := n.nodeFile.Get(), n.cfg.BootstrapExpect
	if expect == 0 || state.Plan == nil || expect == len(state.Plan.Members) || expect == len(state.Members) {
		return ""
	}
	return fmt.Sprintf("--bootstrap-expect %d has no effect, because the cluster was created with %d; "+
		"to change its size, start new nodes with --join, or run 'rlstore cluster remove'",
		expect, len(state.Plan.Members))
}

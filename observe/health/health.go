// Package health assesses a cluster from its status: whether it works, what is wrong, and what the operator should do.
package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/cluster/diskspace"
	"github.com/rlstore/rlstore/internal/policy/describe"
)

// Report is a cluster as one of its nodes sees it, and its health.
type Report struct {
	api.Cluster
	Healthy  bool     `json:"healthy"`  // whether 'rlstore status' exits with 0
	Problems []string `json:"problems"` // each says what is wrong and what to do
	Status   string   `json:"status"`   // healthy, degraded or unhealthy

	// These say how many more nodes, or else zones, can fail before a shard stops, whichever they are.
	SpareNodes int `json:"spare_nodes"`
	SpareZones int `json:"spare_zones"`
	// Advice says what helps each overloaded shard. It can contain keys.
	Advice []string `json:"advice,omitempty"`
}

// Assess returns a cluster's health.
func Assess(c *api.Cluster) *Report {
	r := &Report{Cluster: *c, Status: "healthy", Problems: Problems(c), Advice: adviseOnOverloads(c)}
	if len(c.Shards) > 0 && outsiderProblems(c) == nil {
		r.SpareNodes, r.SpareZones = leastSpare(c, spareVoters), spareZones(c)
	}
	if r.AwaitsRestore() {
		r.Problems = slices.Insert(r.Problems, 0, "takes fail, because "+api.AwaitsRestore+".")
	}
	r.Healthy = len(r.Problems) == 0
	switch {
	case !servesTakes(c) || outsiderProblems(c) != nil || r.AwaitsRestore():
		r.Status = "unhealthy"
	case !r.Healthy:
		r.Status = "degraded"
	}
	return r
}

// Verdict is Status for people. It distinguishes a cluster that awaits a restore from one that is down.
func (r *Report) Verdict() string {
	if r.AwaitsRestore() {
		return "empty"
	}
	return r.Status
}

// Problems lists what is wrong with the cluster, the worst first.
func Problems(c *api.Cluster) []string {
	if len(c.Shards) == 0 { // a node that is about to join already has a cluster id
		why := cmp.Or(c.NoCluster, "it has just started")
		return []string{fmt.Sprintf("%s is not in a cluster yet: %s.", c.NodeID, why)}
	}
	if list := outsiderProblems(c); list != nil {
		return append(list, reportedProblems(c)...)
	}
	list := append([]string{}, nodeProblems(c)...) // never null in JSON
	list = append(list, zoneProblems(c)...)
	list = append(list, repairProblems(c)...)
	list = append(list, reportedProblems(c)...)
	if shards := LeaderlessShards(c); len(shards) > 0 && slices.ContainsFunc(c.Shards, isMostlyDamaged) {
		list = append(list, fmt.Sprintf("no leader for %s, because too many nodes had damaged files. "+
			"Keep all data directories, and see \"Lost majority\" in docs/runbooks.md.", describe.And(shards)))
	} else if len(shards) > 0 {
		list = append(list, fmt.Sprintf("no leader for %s. An election takes a few seconds; "+
			"if it takes longer, check the nodes' logs.", describe.And(shards)))
	}
	for _, n := range c.Nodes {
		if Repairing(c, n.ID) {
			list = append(list, n.ID+" had damaged files and is copying them from the other nodes. Check its disk.")
		} else if MayHaveLostEntries(c, n.ID) {
			list = append(list, n.ID+" may have lost the end of its log when its machine stopped "+
				"or its volume was detached. It can't vote until it has caught up.")
		} else if Behind(c, n.ID) && diskspace.CanStore(n.Host) { // a full disk is a problem of its own
			list = append(list, n.ID+" is behind the other nodes. If its lag in 'rlstore status --verbose' "+
				"doesn't fall, check its disk, CPU and network.")
		}
	}
	if len(list) == 0 && awaitsReplicas(c) { // otherwise, the list has the reason
		list = append(list, "some shards have fewer replicas than the replication factor. Wait until they are copied.")
	}
	switch stopped := shardsWithoutMajority(c); {
	case c.ReplicationFactor != "" && len(stopped) > 0 && stopped[0] != describe.ShardName(0):
		list = append(list, fmt.Sprintf("Takes in %s will fail, unless their policy's on_unavailable allows them.",
			describe.And(stopped)))
	case len(stopped) > 0:
		list = append(list, "Changes will fail. Takes will also fail, unless their policy's on_unavailable allows them.")
	case len(list) == 0 || !servesTakes(c) || HasSpareNode(c):
	case c.ReplicationFactor != "":
		list = append(list, fmt.Sprintf("The cluster still works, but %s can't lose another node.",
			describe.And(shardsWithoutSpare(c))))
	case slices.ContainsFunc(c.Nodes, func(n api.ClusterNode) bool { return !diskspace.CanStore(n.Host) }):
		list = append(list, "The cluster still works, but can't lose another node.")
	default:
		list = append(list, "The cluster still works, but will stop if it loses another node.")
	}
	return list
}

// reportedProblems lists what nodes say about themselves, and why connections to them fail.
func reportedProblems(c *api.Cluster) (list []string) {
	for _, n := range c.Nodes {
		switch {
		case n.Problem == "":
		case n.Reachable:
			list = append(list, fmt.Sprintf("%s needs attention: %s.", n.ID, n.Problem))
		default:
			list = append(list, fmt.Sprintf("%s can't connect to %s: %s.", c.NodeID, n.ID, n.Problem))
		}
	}
	return list
}

// nodeProblems describes the nodes that don't respond.
func nodeProblems(c *api.Cluster) (list []string) {
	var down, silent, joining []string // unresponsive nodes are down for an unknown reason
	for _, n := range c.Nodes {
		switch {
		case n.Reachable && AwaitsVote(c, n.ID) && !HasSpareNode(c):
			joining = append(joining, n.ID) // the cluster needs its vote
		case n.Reachable:
		case n.Problem != "":
			down = append(down, n.ID)
		default:
			down = append(down, n.ID)
			silent = append(silent, n.ID)
		}
	}
	loss := "the cluster has lost its majority: "
	if 2*len(down) < len(c.Nodes) && c.ReplicationFactor != "" {
		loss = "some shards have lost their majority: "
	}
	switch awaited := awaitedNodes(c); {
	case LostMajority(c) && mayBeOutdated(c) && len(down) > 0:
		list = []string{loss + askToRestart(down, silent)}
	case len(awaited) > 0 && !slices.ContainsFunc(awaited, func(id string) bool { return AwaitsApproval(c, id) }):
		list = []string{fmt.Sprintf("the cluster is waiting for %s, because the other nodes may lack the last takes. "+
			"Start %s, and the cluster resumes automatically. If you can't, stop all nodes and run 'rlstore recover'; "+
			"see \"Lost majority\" in docs/runbooks.md.",
			describe.And(awaited), describe.Plural(len(awaited), "it", "them"))}
	case LostMajority(c) && mayBeOutdated(c):
		list = []string{"most nodes may have lost the end of their logs, and are catching up."}
	case LostMajority(c) && len(down) == 0:
		list = []string{"the nodes are looking for the best log, because most of them may have lost the end of " +
			"theirs. If this takes more than a minute, see 'rlstore recover --help'."}
	case LostMajority(c):
		list = []string{loss + adviseOnLostMajority(c, down, silent)}
	default:
		list = adviseOnSilentNodes(c, silent)
	}
	for _, id := range joining {
		list = append(list, id+" has just joined and is copying the data. Wait until it can vote.")
	}
	return list
}

// adviseOnLostMajority says why a cluster has no majority, and how to get it back.
func adviseOnLostMajority(c *api.Cluster, down, silent []string) string {
	allWiped := len(silent) > 0 && !slices.ContainsFunc(silent, func(id string) bool { return !AwaitsApproval(c, id) })
	switch {
	case allWiped && c.ReplicationFactor != "":
		return describe.And(silent) + " restarted without any data. " +
			"Bring back the old data, or stop all nodes and run 'rlstore recover' with the others' data directories."
	case allWiped:
		return describe.And(silent) + " restarted without any data. " +
			"Bring back the old data, or stop all nodes and run 'rlstore recover' on " + c.NodeID + "."
	case len(silent) < len(down):
		return askToRestart(down, silent)
	}
	return askToRestart(down, silent) + " If the data is lost, see 'rlstore recover --help'."
}

// askToRestart is the advice that does no harm if the others serve, and only the responding node is partitioned.
func askToRestart(down, silent []string) string {
	if len(silent) < len(down) { // Problems gives the reason
		return notResponding(down) + "."
	}
	return notResponding(down) + describe.Plural(len(silent),
		". Restart it. If it is running, check the network, and ask it for the status.",
		". Restart them. If they are running, check the network, and ask one of them for the status.")
}

// adviseOnSilentNodes says how to bring nodes back to a cluster that still has its majority.
func adviseOnSilentNodes(c *api.Cluster, silent []string) (list []string) {
	var stopped []string
	for _, id := range silent {
		if !AwaitsApproval(c, id) {
			stopped = append(stopped, id)
			continue
		}
		list = append(list, askToReplace(id))
	}
	if len(stopped) == 0 {
		return list
	}
	restart, id := "Check its log and restart it. If the machine", stopped[0]
	if len(stopped) > 1 {
		restart, id = "Check their logs and restart them. If a machine", "NODE"
	}
	return append(list, fmt.Sprintf("%s. %s is lost, start a node with the same --node-id, "+
		"an empty data directory and --join, but no --bootstrap-expect. Then run 'rlstore cluster replace %s'.",
		notResponding(stopped), restart, id))
}

func askToReplace(id string) string {
	return fmt.Sprintf("%s restarted without any data. "+
		"Check its --data-dir. If the data is lost, run 'rlstore cluster replace %[1]s'.", id)
}

func notResponding(nodes []string) string {
	return describe.And(nodes) + describe.Plural(len(nodes), " is not responding", " are not responding")
}

// Warnings lists the nodes' warnings. If several nodes have the same one, it appears once.
func (r *Report) Warnings() (list []string) {
	nodesByWarning := map[string][]string{}
	for _, n := range r.Nodes {
		for _, warning := range n.Warnings {
			nodesByWarning[warning] = append(nodesByWarning[warning], n.ID)
		}
	}
	for _, warning := range slices.Sorted(maps.Keys(nodesByWarning)) {
		list = append(list, fmt.Sprintf("warning from %s: %s", describe.And(nodesByWarning[warning]), warning))
	}
	return list
}

// Summary describes a healthy cluster.
func (r *Report) Summary() string {
	loss := "with no redundancy"
	if spare := r.SpareNodes; spare > 0 {
		loss = "and the cluster can lose any " + describe.Plural(spare, "one", fmt.Sprint(spare)) + " of them"
	}
	if zones := r.zoneTolerance(); zones != "" && r.SpareNodes > 0 {
		loss += ", " + zones
	}
	return describe.Count(len(r.Nodes), "node is up", "nodes are up") + ", " + loss
}

// WebhookSummary says where warnings go, and how many are waiting. It is empty if the cluster doesn't use webhooks.
func (r *Report) WebhookSummary() string {
	waiting := describe.Count(r.Webhook.Pending, "warning is", "warnings are")
	switch {
	case r.Webhook.URL != "":
		return fmt.Sprintf("Webhooks go to %s; %s waiting.", r.Webhook.URL, waiting)
	case r.Webhook.Pending > 0:
		return waiting + " waiting for a webhook URL. Set one with 'rlstore cluster set webhook-url', or use off to discard them."
	}
	return ""
}

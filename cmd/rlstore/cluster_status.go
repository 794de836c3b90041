package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
)

func newClusterStatus(a *app) *cobra.Command {
	var verbose bool
	cmd := &cobra.Command{
		Use:        "status",
		Short:      "Show whether the cluster is healthy, and its nodes",
		SuggestFor: []string{"health", "info", "list", "ls", "members", "rlstore node list", "nodes", "peers"},
		Long: `Show whether the cluster is healthy, what to do if it isn't, and a row for each node.

A cluster is degraded if it works, but something is wrong, such as a node that doesn't respond. It
is unhealthy if takes fail.

Exit codes: 0 healthy, 1 degraded or unhealthy, 11 no node responds.`,
		Example: `  rlstore status
  rlstore status -o json`,
		Args: between(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error { return runClusterStatus(cmd, a, verbose) },
	}
	cmd.Flags().BoolVarP(&verbose, "verbose", "v", false, "also show each shard's replicas")
	return cmd
}

// health is a cluster as one of its nodes sees it, with our verdict.
type health struct {
	api.Cluster
	Healthy  bool     `json:"healthy"`
	Problems []string `json:"problems"` // each says what is wrong and what to do
	Status   string   `json:"status"`   // healthy, degraded or unhealthy
}

func runClusterStatus(cmd *cobra.Command, a *app, verbose bool) error {
	a.readOnly = true
	c, err := a.connect(cmd.Context())
	if err != nil {
		return err
	}
	defer c.Close()
	var cluster api.Cluster
	for began := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		if cluster, err = c.Cluster(cmd.Context()); err != nil {
			return err
		}
		if hidesState(&cluster) {
			return errors.New("this needs a token with the role read and without namespaces; yours only shows the addresses of the nodes")
		}
		markStopped(&cluster)
		// Without a leader, a shard may just be moving to another one.
		if len(leaderless(&cluster)) == 0 || time.Since(began) > 2*time.Second {
			break
		}
	}
	h := judge(&cluster)
	err = a.print(h, func(w io.Writer) { writeStatus(w, h) })
	if verbose && !a.json() && err == nil {
		// Its own table, so that it doesn't widen the columns of the first one.
		fmt.Fprintf(a.out, "\ncluster %s, slot map %d, seen by %s\n", h.ClusterID, h.SlotMap.Version, h.NodeID)
		err = a.print(nil, func(w io.Writer) { writeShards(w, &cluster) })
	}
	if err == nil && !h.Healthy {
		return errReported
	}
	return err
}

// hidesState reports whether the token only shows where the nodes are. Otherwise, a node always knows its
// own version.
func hidesState(c *api.Cluster) bool {
	return !slices.ContainsFunc(c.Nodes, func(n api.ClusterNode) bool { return n.Version != "" })
}

func judge(c *api.Cluster) *health {
	h := &health{Cluster: *c, Status: "healthy", Problems: problems(c)}
	h.Healthy = len(h.Problems) == 0
	switch {
	case !works(c):
		h.Status = "unhealthy"
	case !h.Healthy:
		h.Status = "degraded"
	}
	return h
}

// markStopped corrects what a node says about the others: it takes 3 s to notice that one has
// stopped. A node that refuses connections is certainly down.
func markStopped(c *api.Cluster) {
	var dials sync.WaitGroup
	for i := range c.Nodes {
		n := &c.Nodes[i]
		if u, err := url.Parse(n.HTTP); err == nil && n.Reachable {
			dials.Go(func() {
				conn, err := net.DialTimeout("tcp", u.Host, settle)
				if err == nil {
					conn.Close()
				}
				n.Reachable = !errors.Is(err, syscall.ECONNREFUSED)
			})
		}
	}
	dials.Wait()
	for i := range c.Shards {
		if s := &c.Shards[i]; s.Leader != nil && !reachable(c, *s.Leader) {
			s.Leader = nil
		}
	}
}

func reachable(c *api.Cluster, id string) bool {
	return slices.ContainsFunc(c.Nodes, func(n api.ClusterNode) bool { return n.ID == id && n.Reachable })
}

// problems lists what is wrong with the cluster, the worst first.
func problems(c *api.Cluster) []string {
	if len(c.Shards) == 0 { // it may know its cluster already, and be about to join
		why := c.NoCluster
		if !strings.HasPrefix(why, "waiting for ") {
			why = "not in a cluster yet: " + cmp.Or(why, "it has just started")
		}
		return []string{fmt.Sprintf("%s is %s.", c.NodeID, why)}
	}
	list := []string{}
	var down, silent, joining, repairing []string // silent nodes are down for an unknown reason
	for _, n := range c.Nodes {
		if !n.Reachable && n.Problem == "" && awaitsVote(c, n.ID) {
			joining = append(joining, n.ID) // the others have not heard from it yet
			continue
		}
		if !n.Reachable {
			down = append(down, n.ID)
		}
		if !n.Reachable && n.Problem == "" {
			silent = append(silent, n.ID)
		}
	}
	for _, s := range c.Shards {
		for _, m := range s.Members {
			if m.Repairing && !slices.Contains(repairing, m.ID) {
				repairing = append(repairing, m.ID)
			}
		}
	}
	again := plurals(len(silent), "Start it again.", "Start them again.")
	switch {
	case lostMajority(c) && len(silent) < len(down):
		list = append(list, fmt.Sprintf("the majority is lost: %s, so takes and changes fail.", notResponding(down)))
	case lostMajority(c):
		list = append(list, fmt.Sprintf("the majority is lost: %s, so takes and changes fail. %s "+
			"If that is impossible, see 'rlstore recover --help'.", notResponding(down), again))
	case len(silent) > 0:
		machine, id := "the machine", silent[0]
		if len(silent) > 1 {
			machine, id = "a machine", "NODE"
		}
		list = append(list, fmt.Sprintf("%s. %s If %s is lost, start a node with the same --node-id and an empty data directory, then run 'rlstore cluster replace %s'.",
			notResponding(silent), again, machine, id))
	}
	for _, id := range joining {
		list = append(list, id+" has just joined and is copying the data. Wait until it can vote.")
	}
	for _, n := range c.Nodes {
		switch {
		case n.Problem == "":
		case n.Reachable:
			list = append(list, fmt.Sprintf("%s needs attention: %s.", n.ID, n.Problem))
		default:
			list = append(list, fmt.Sprintf("other nodes can't connect to %s: %s.", n.ID, n.Problem))
		}
	}
	if shards := leaderless(c); len(shards) > 0 {
		list = append(list, fmt.Sprintf("no leader for %s. An election takes a few seconds; if it takes longer, see the nodes' logs.", and(shards)))
	}
	if len(repairing) > 0 {
		list = append(list, fmt.Sprintf("%s had damaged files and is copying them from the other nodes. Check its disk.", and(repairing)))
	}
	if len(list) > 0 && works(c) && !survivesFailure(c, "") {
		list = append(list, "the cluster still works, but stops if it loses another node.")
	}
	return list
}

func notResponding(nodes []string) string {
	return and(nodes) + plurals(len(nodes), " does not respond", " do not respond")
}

// awaitsVote reports whether a node has joined a shard, but can't vote there yet.
func awaitsVote(c *api.Cluster, id string) bool {
	return slices.ContainsFunc(c.Shards, func(s api.ShardStatus) bool {
		return slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool { return m.ID == id && !m.Voter && !m.Repairing })
	})
}

// works reports whether all shards can decide takes.
func works(c *api.Cluster) bool {
	return len(c.Shards) > 0 && !lostMajority(c) && len(leaderless(c)) == 0 && !slices.ContainsFunc(c.Nodes, isFullLeader(c))
}

// isFullLeader returns whether a node rejects takes: its disk is full, and no other node can lead instead.
func isFullLeader(c *api.Cluster) func(api.ClusterNode) bool {
	return func(n api.ClusterNode) bool {
		return n.Draining && n.Problem != "" &&
			slices.ContainsFunc(c.Shards, func(s api.ShardStatus) bool { return s.ID != 0 && s.Leader != nil && *s.Leader == n.ID })
	}
}

// lostMajority reports whether some shard can't elect a leader.
func lostMajority(c *api.Cluster) bool {
	return slices.ContainsFunc(c.Shards, func(s api.ShardStatus) bool {
		voters, up := votes(c, &s, "")
		return up <= voters/2
	})
}

// leaderless lists the shards that have no leader, though they have a majority.
func leaderless(c *api.Cluster) (shards []string) {
	for _, s := range c.Shards {
		if voters, up := votes(c, &s, ""); s.Leader == nil && up > voters/2 {
			shards = append(shards, shardName(s.ID))
		}
	}
	return shards
}

// votes counts the voters of a shard, and those that respond. It leaves out one node.
func votes(c *api.Cluster, s *api.ShardStatus, without string) (voters, up int) {
	for _, m := range s.Members {
		if !m.Voter || m.ID == without {
			continue
		}
		voters++
		if reachable(c, m.ID) {
			up++
		}
	}
	return voters, up
}

// survivesFailure reports whether every shard keeps a majority if any node fails. It leaves
// out one node, which may be "".
func survivesFailure(c *api.Cluster, without string) bool {
	return !slices.ContainsFunc(c.Shards, func(s api.ShardStatus) bool {
		voters, up := votes(c, &s, without)
		return up-1 <= voters/2
	})
}

// and joins names: "n1, n2 and n3".
func and(names []string) string {
	if len(names) < 2 {
		return strings.Join(names, "")
	}
	last := len(names) - 1
	return strings.Join(names[:last], ", ") + " and " + names[last]
}

// shardID is a shard as people write it on the command line.
func shardID(id uint32) string {
	if id == 0 {
		return "catalog"
	}
	return fmt.Sprint(id)
}

// shardName is a shard within a sentence.
func shardName(id uint32) string {
	if id == 0 {
		return "the catalog"
	}
	return fmt.Sprintf("shard %d", id)
}

func writeStatus(w io.Writer, h *health) {
	if h.Healthy {
		loss := "and the cluster can lose any one of them"
		if !survivesFailure(&h.Cluster, "") {
			loss = "but the cluster stops if it loses one"
		}
		fmt.Fprintf(w, "healthy: %d %s, %s\n", len(h.Nodes), plurals(len(h.Nodes), "node responds", "nodes respond"), loss)
	}
	for _, p := range h.Problems {
		fmt.Fprintf(w, "%s: %s\n", h.Status, p)
	}
	fmt.Fprintln(w)
	row(w, "NODE", "STATE", "SHARDS LED", "HTTP", "RAFT", "VERSION")
	for _, n := range h.Nodes {
		state := "unreachable"
		if n.Reachable {
			state = "reachable"
		}
		if n.Draining {
			state += ", draining"
		}
		var leads []string
		repairing := false
		for _, s := range h.Shards {
			if s.Leader != nil && *s.Leader == n.ID {
				leads = append(leads, shardID(s.ID))
			}
			for _, m := range s.Members {
				repairing = repairing || m.ID == n.ID && m.Repairing
			}
		}
		switch {
		case repairing:
			state += ", repairing"
		case awaitsVote(&h.Cluster, n.ID):
			state += ", no vote yet"
		}
		row(w, n.ID, state, strings.Join(leads, ", "), n.HTTP, n.Raft, n.Version)
	}
	for _, n := range h.Waiting {
		row(w, n.ID, "waiting for approval", "", n.HTTP, n.Raft)
	}
	if len(h.Waiting) == 1 && slices.ContainsFunc(h.Nodes, func(n api.ClusterNode) bool { return n.ID == h.Waiting[0].ID }) {
		fmt.Fprintf(w, "\nA new node with an empty data directory is waiting. If it replaces %s, run 'rlstore cluster replace %[1]s'.\n", h.Waiting[0].ID)
	} else if len(h.Waiting) > 0 {
		id := "NODE"
		if len(h.Waiting) == 1 {
			id = h.Waiting[0].ID
		}
		fmt.Fprintf(w, "\nIf you know the waiting node, let it join with 'rlstore cluster approve %s'.\n", id)
	}
	for _, n := range h.Nodes {
		for _, warning := range n.Warnings {
			fmt.Fprintf(w, "\nwarning from %s: %s\n", n.ID, warning)
		}
	}
	if h.Format.Newest > h.Format.Active {
		fmt.Fprintln(w, "\nAll nodes are upgraded. Once you no longer need to roll back, run 'rlstore cluster finalize-upgrade'.")
	}
	if h.Enforcement == api.EnforcementShadow || h.Enforcement == api.EnforcementOff {
		fmt.Fprintf(w, "\n%s\n", enforcementNote(h.Enforcement))
	}
}

// enforcementNote warns that the whole cluster denies nothing.
func enforcementNote(enforcement string) string {
	return fmt.Sprintf("Enforcement is %s for the whole cluster: no take is denied. To end this, run 'rlstore cluster enforcement enforce'.", enforcement)
}

func writeShards(w io.Writer, c *api.Cluster) {
	slots := map[uint32][]string{}
	for _, r := range c.SlotMap.Ranges {
		slots[r.Shard] = append(slots[r.Shard], fmt.Sprintf("%d-%d", r.From, r.To))
	}
	row(w, "SHARD", "SLOTS", "LEADER", "TERM", "REPLICA", "COMMIT", "APPLIED", "LAG")
	for _, s := range c.Shards {
		leader := "none"
		if s.Leader != nil {
			leader = *s.Leader
		}
		owned := strings.Join(slots[s.ID], ",")
		if owned == "" {
			owned = "-"
		}
		for _, m := range s.Members {
			replica := m.ID
			switch {
			case m.Repairing:
				replica += " (no vote, repairing)"
			case !m.Voter:
				replica += " (no vote)"
			}
			if !reachable(c, m.ID) { // its state is unknown
				row(w, shardID(s.ID), owned, leader, s.Term, replica, "-", "-", "-")
				continue
			}
			row(w, shardID(s.ID), owned, leader, s.Term, replica, m.CommitIndex, m.AppliedIndex, m.Lag)
		}
	}
}

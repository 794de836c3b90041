package main

import (
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
)

// membersText describes the cluster after a membership change.
func membersText(c *api.Cluster) string {
	var ids []string
	for _, n := range c.Nodes {
		ids = append(ids, n.ID)
	}
	return "the nodes are now " + strings.Join(ids, ", ")
}

func hasNode(nodes []api.ClusterNode, id string) bool {
	return slices.ContainsFunc(nodes, func(n api.ClusterNode) bool { return n.ID == id })
}

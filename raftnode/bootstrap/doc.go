// Package bootstrap finds an existing cluster for a new node to join, or starts a new one.
//
// Call [LoadOrCreate] first. If the node is not in a cluster, call [Bootstrap.Run]. Once it is, call
// [Bootstrap.FindMembers].
//
// # How a new node finds its cluster
//
// The node queries the status of each --join address. If one of them belongs to a cluster, the node joins that cluster.
//
// If an address neither responds nor proves that no node is running there, the node waits, because that address might
// belong to an existing cluster; see [Bootstrap.Doubt].
//
// Otherwise the nodes start a new cluster. Once a node sees --bootstrap-expect new nodes, including itself, the one
// with the smallest ID acts as coordinator:
//
//  1. It creates a plan, which consists of a new cluster ID and the list of members.
//  2. It sends the plan to every member, which writes it to disk. A member rejects the plan if it has a different one
//     or already belongs to a cluster.
//  3. When all members have the plan, the coordinator starts the cluster. The others keep polling its status and start
//     as soon as they see a member that has started.
//
// All members have the plan on disk before the first one starts. A member without the plan has therefore
// lost its disk, along with its votes, and must not come back under its old member ID.
package bootstrap

// Package bootstrap finds or starts the cluster of a new node.
//
// Call [LoadOrCreate] first. If the node is not in a cluster, call [Bootstrap.Run]. Once it is, call
// [Bootstrap.FindMembers].
//
// # How a new node finds its cluster
//
// It asks the --join addresses for their status. If one of them is in a cluster, the node joins it.
//
// If an address neither answers nor shows that no node is there, the node waits; see [Bootstrap.Doubt].
//
// Otherwise the nodes start a new cluster. Once a node sees as many new nodes as
// --bootstrap-expect says, itself included, the one with the smallest id coordinates:
//
//  1. It makes a plan: a new cluster id, and the members.
//  2. It sends the plan to every member, which writes it to its disk. A member refuses if it has
//     another plan or is in a cluster already.
//  3. When all members have the plan, the coordinator starts the cluster. The others keep asking for
//     its status, and start as soon as they see a member that has started.
//
// All members have the plan on disk before the first one starts. A member without the plan has therefore
// lost its disk, along with its votes, and must not come back under its old member id.
package bootstrap

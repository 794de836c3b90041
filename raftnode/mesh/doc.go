// Package mesh connects the nodes of a cluster. Each node has one TCP port for inter-node traffic, which carries both
// the Raft groups' streams and node-to-node calls.
//
// To use it:
//
//  1. Create a [Port] with [New], and call [Port.Start] with the handlers for calls.
//  2. Call [Port.AddGroup] for each Raft group. It returns the stream layer that the Raft
//     library's network transport needs. You can add and close groups at any time.
//  3. Send requests to other nodes with [Port.Call]. [Port.Check] tests connectivity to a node.
//  4. [Port.Close] closes all connections, and waits for all handlers to return.
//
// # Protocol
//
// A connection starts with a handshake. The node that dials sends:
//
//	u8    protocol: 'R' is a stream of a Raft group, 'C' is calls
//	u8    version
//	u16   length of the JSON
//	JSON  its cluster ID, member ID and formats, the ID of the member it wants to reach, and
//	      the Raft group
//	u32   CRC-32C of all the above
//
// The other node answers:
//
//	u8    status: 0 is accepted, 1 is rejected, 2 is rejected for now
//	u8    length of the reason
//	text  the reason, such as "belongs to another cluster"
//
// All numbers are big-endian. The first four bytes and the answer are the same in every
// version after 2. After that, a stream belongs to the Raft library, and a connection for calls
// carries frames (see frame.go).
//
// Nodes of different clusters reject each other's connections. A node that isn't in a cluster has no Raft streams, but
// it can make and answer calls because it needs them to join one. A node also rejects a connection that is meant for
// another node, because a new node may have taken over an old node's address.
//
// # Deadlines
//
//   - A handshake takes at most 3 seconds, on both sides. If more than 256 accepted
//     connections are in their handshake, the port closes the oldest from the busiest address.
//   - A call ends with its context, and so does its handler.
//   - If a peer with outstanding calls sends nothing for 3 seconds, it gets a ping. If it
//     sends nothing for another 3 seconds, the connection is closed.
//   - A peer that reads nothing for 5 seconds is disconnected.
//   - TCP keep-alives notice a dead machine behind an idle connection within 11 seconds.
package mesh

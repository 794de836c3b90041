// Package member identifies the nodes of a cluster, and describes a cluster that is about to start.
package member

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	mathrand "math/rand/v2"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
)

// MaxInitialShards is how many shards a new cluster can have. It has each on every node, with timers and a log of its
// own, so more would cost more than they gain. Splits go up to [api.MaxShards].
const MaxInitialShards = 16

const clusterIDBytes = 16

// ID is a member id: the node ID, "#", and random digits that each data directory gets at the first
// start. A node with an empty directory gets a new member id, because it no longer knows how it voted.
type ID string

const maxIDLength = api.MaxNodeID + len("#01234567")

// NewID returns the id of an empty data directory.
func NewID(name string) ID { return ID(fmt.Sprintf("%s#%08x", name, mathrand.Uint32())) }

// NodeID returns the part that users know, such as "n1". A node that replaces another has the same node ID, but a
// different member ID. Use the node ID in messages.
func (id ID) NodeID() string {
	name, _, _ := strings.Cut(string(id), "#")
	return name
}

// LogValue returns the node ID, because logs are for people.
func (id ID) LogValue() slog.Value { return slog.StringValue(id.NodeID()) }

// Check validates an id from another node.
func (id ID) Check() error {
	if api.CheckNodeID(id.NodeID()) != nil || len(id) > maxIDLength {
		return fmt.Errorf("%.80q is not a node id", string(id))
	}
	return nil
}

// Names formats a list of nodes for messages.
func Names(ids []ID) string {
	var list []string
	for _, id := range ids {
		list = append(list, id.NodeID())
	}
	return strings.Join(list, ", ")
}

// ReuseHint tells the operator how to reuse a removed node.
const ReuseHint = "to use it again, start it with an empty data directory"

// ErrDuplicate means that a process must stay stopped, because an older one runs as the same member. The node ID
// follows its text.
var ErrDuplicate = errors.New("two processes are running as node")

// Member is one node of the cluster.
type Member struct {
	ID   ID     `json:"id"`
	Raft string `json:"raft"` // host:port of all node-to-node traffic
	HTTP string `json:"http"` // base URL of the API
}

// ToAPI returns the member's API representation, with its node ID instead of its member id.
func (m Member) ToAPI() api.MemberRequest {
	return api.MemberRequest{ID: m.ID.NodeID(), Raft: m.Raft, HTTP: m.HTTP}
}

// Plan describes a new cluster before it starts.
type Plan struct {
	ClusterID string   `json:"cluster_id"` // hex of 16 random bytes
	Shards    int      `json:"shards"`
	Members   []Member `json:"members"` // sorted by name; the first is the coordinator

	BucketMemory api.Bytes `json:"bucket_memory,omitempty"`
	Format       uint8     `json:"format,omitempty"` // the newest format that all members know; 0 means 1
}

// Has reports whether a node is a member.
func (p *Plan) Has(id ID) bool {
	return slices.ContainsFunc(p.Members, func(m Member) bool { return m.ID == id })
}

// Check validates a plan.
func (p *Plan) Check() error {
	if len(p.Members) == 0 {
		return errors.New("the cluster has no members")
	}
	return CheckCluster(p.ClusterID, p.Shards, p.Members)
}

// NewClusterID returns a random cluster id in hex.
func NewClusterID() string {
	id := make([]byte, clusterIDBytes)
	rand.Read(id) // never fails
	return hex.EncodeToString(id)
}

// CheckCluster validates a cluster's description from a peer. A bad one could make the node open too many
// groups.
func CheckCluster(id string, shards int, members []Member) error {
	if b, err := hex.DecodeString(id); err != nil || len(b) != clusterIDBytes {
		return fmt.Errorf("%.40q is not a cluster id", id)
	}
	if shards < 1 || shards > api.MaxShards {
		return fmt.Errorf("%d shards; a cluster must have 1 to %d", shards, api.MaxShards)
	}
	seen := map[ID]bool{}
	for _, m := range members {
		if err := m.ID.Check(); err != nil {
			return err
		}
		if m.Raft == "" {
			return fmt.Errorf("member %s has no address", m.ID.NodeID())
		}
		if seen[m.ID] {
			return fmt.Errorf("member %s appears twice", m.ID.NodeID())
		}
		seen[m.ID] = true
	}
	return nil
}

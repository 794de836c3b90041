package disk

import (
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	mathrand "math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
)

// format is the version of the data directory's layout.
const format = 4

// MaxShards is how many shards a cluster can have.
const MaxShards = 16

const clusterID = 16 // bytes

// ID is the permanent id of a member: the node's name, "#", and random digits that each data directory
// gets at the first start. A node with an empty directory gets a new id, because it no longer knows how
// it voted.
type ID string

// NewID returns the id of an empty data directory.
func NewID(name string) ID { return ID(fmt.Sprintf("%s#%08x", name, mathrand.Uint32())) }

// String returns the name of the node, which is all that people need.
func (id ID) String() string {
	name, _, _ := strings.Cut(string(id), "#")
	return name
}

// LogValue implements [slog.LogValuer].
func (id ID) LogValue() slog.Value { return slog.StringValue(id.String()) }

// Check says what is wrong with an id from a file or another node.
func (id ID) Check() error {
	if api.CheckNodeID(id.String()) != nil || len(id) > api.MaxNodeID+len("#01234567") {
		return fmt.Errorf("%.80q is not the id of a node", string(id))
	}
	return nil
}

// Identity is node.json: who this node is, and which cluster it belongs to.
type Identity struct {
	Format    int      `json:"format"`
	NodeID    ID       `json:"node_id"`
	ClusterID string   `json:"cluster_id,omitempty"` // hex; empty before the node belongs to a cluster
	Shards    int      `json:"shards,omitempty"`
	Members   []Member `json:"members,omitempty"` // their addresses, for the next start
	// Bootstrap is the new cluster that this node has agreed to start.
	Bootstrap *Plan `json:"bootstrap,omitempty"`
	// Complete says that the first configuration of every group is on disk. From then
	// on, a group without a log has lost it.
	Complete bool `json:"complete,omitempty"`
	// Lost are the groups whose files were damaged here, until they are repaired.
	Lost []Loss `json:"lost,omitempty"`
	// Removed says that the cluster has removed this node, which must not start again.
	Removed bool `json:"removed,omitempty"`
	// Auth says that the cluster requires tokens. After a start, the node relies on it until it has
	// the current catalog.
	Auth bool `json:"auth,omitempty"`
	// ClusterFormat is the format that the cluster has agreed on; 0 means 1.
	ClusterFormat uint8 `json:"cluster_format,omitempty"`
	// Sum is the CRC-32C, in hex, of the same document without it.
	Sum string `json:"crc32c,omitempty"`
}

// Member is one node of the cluster.
type Member struct {
	ID   ID     `json:"id"`
	Raft string `json:"raft"` // host:port of all node-to-node traffic
	HTTP string `json:"http"` // base URL of the API
}

// Request returns the member as people see it.
func (m Member) Request() api.MemberRequest {
	return api.MemberRequest{ID: m.ID.String(), Raft: m.Raft, HTTP: m.HTTP}
}

// Plan is a cluster that is to be started.
type Plan struct {
	ClusterID string   `json:"cluster_id"` // hex of 16 random bytes
	Shards    int      `json:"shards"`
	Members   []Member `json:"members"` // sorted by id

	BucketMemory api.Bytes `json:"bucket_memory,omitempty"`
}

// Loss is a group whose files were damaged on this node.
type Loss struct {
	Group uint32 `json:"group"`
	// Term and Index are where the leader had taken this node's vote away; 0 before.
	Term  uint64 `json:"term,omitempty"`
	Index uint64 `json:"index,omitempty"`
}

// Has reports whether a node is a member.
func (p *Plan) Has(id ID) bool {
	return slices.ContainsFunc(p.Members, func(m Member) bool { return m.ID == id })
}

// Check says what is wrong with a plan.
func (p *Plan) Check() error {
	if len(p.Members) == 0 {
		return errors.New("a cluster without members")
	}
	return CheckCluster(p.ClusterID, p.Shards, p.Members)
}

// NewClusterID returns a random cluster id in hex.
func NewClusterID() string {
	id := make([]byte, clusterID)
	rand.Read(id) // never fails
	return hex.EncodeToString(id)
}

// CheckCluster says what is wrong with what a peer or a file says about a cluster. A node
// opens as many groups as that says, and has to be able to read it again.
func CheckCluster(id string, shards int, members []Member) error {
	if b, err := hex.DecodeString(id); err != nil || len(b) != clusterID {
		return fmt.Errorf("%.40q is not a cluster id", id)
	}
	if shards < 1 || shards > MaxShards {
		return fmt.Errorf("%d shards; a cluster has 1 to %d", shards, MaxShards)
	}
	seen := map[ID]bool{}
	for _, m := range members {
		if err := m.ID.Check(); err != nil {
			return err
		}
		if m.Raft == "" {
			return fmt.Errorf("member %s has no address", m.ID)
		}
		if seen[m.ID] {
			return fmt.Errorf("member %s appears twice", m.ID)
		}
		seen[m.ID] = true
	}
	return nil
}

// LossOf returns a copy of a group's loss, or nil.
func (id *Identity) LossOf(group uint32) *Loss {
	for _, l := range id.Lost {
		if l.Group == group {
			return &l
		}
	}
	return nil
}

func (id Identity) sum() string {
	id.Sum = ""
	b, err := json.Marshal(id)
	if err != nil {
		panic(err) // strings and numbers
	}
	return fmt.Sprintf("%08x", crc32.Checksum(b, castagnoli))
}

// ReadIdentity reads node.json. path is that of the data directory, for errors.
func ReadIdentity(d Disk, path string) (id Identity, err error) {
	b, err := d.ReadIdentity()
	if b == nil || err != nil {
		return id, err
	}
	id, err = decodeIdentity(b)
	if err != nil && id.Format > 0 && id.Format != format {
		return id, fmt.Errorf("data directory %s has format %d, but this version of rlstore uses format %d; run the version that wrote it, or start with an empty directory, which loses its policies and buckets", path, id.Format, format)
	}
	if err != nil {
		return id, fmt.Errorf("%s is damaged: %w; restore it, or start with an empty directory", filepath.Join(path, "node.json"), err)
	}
	return id, nil
}

// RequiresTokens reports whether the cluster of a data directory requires tokens, as far as its node
// knows. Another process may use the directory.
func RequiresTokens(path string) bool {
	b, err := os.ReadFile(filepath.Join(path, "node.json"))
	if err != nil {
		return false
	}
	id, err := decodeIdentity(b)
	return err == nil && id.Auth
}

// decodeIdentity checks everything that the node relies on later.
func decodeIdentity(b []byte) (id Identity, err error) {
	if err := json.Unmarshal(b, &id); err != nil {
		return id, err
	}
	if id.Format != format {
		return id, fmt.Errorf("format %d", id.Format)
	}
	if id.Sum != id.sum() {
		return id, errChecksum
	}
	if err := id.NodeID.Check(); err != nil {
		return id, err
	}
	if id.ClusterID != "" || id.Complete {
		if err := CheckCluster(id.ClusterID, id.Shards, id.Members); err != nil {
			return id, err
		}
	}
	for _, l := range id.Lost {
		if int64(l.Group) > int64(id.Shards) {
			return id, fmt.Errorf("shard %d is lost, and there are %d", l.Group, id.Shards)
		}
	}
	if id.Bootstrap != nil {
		return id, id.Bootstrap.Check()
	}
	return id, nil
}

// WriteIdentity replaces node.json.
func WriteIdentity(d Disk, id Identity) error {
	id.Format = format
	id.Sum = id.sum()
	b, err := json.MarshalIndent(id, "", "  ")
	if err != nil {
		return err
	}
	if err := d.WriteIdentity(append(b, '\n')); err != nil {
		return fmt.Errorf("write node.json: %w", err)
	}
	return nil
}

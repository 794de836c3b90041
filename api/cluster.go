package api

import (
	"net"
	"net/url"
	"strconv"
	"strings"
	"time"
)

// Cluster is the response to GET /v1/cluster: the cluster as the responding node sees it.
type Cluster struct {
	ClusterID string        `json:"cluster_id"`
	NodeID    string        `json:"node_id"` // the responding node
	Nodes     []ClusterNode `json:"nodes"`
	// Waiting lists the nodes that can't join until an operator approves them. Each entry can be the body
	// of POST /v1/cluster/members.
	Waiting []MemberRequest `json:"waiting,omitempty"`
	Shards  []ShardStatus   `json:"shards"` // starts with the catalog, shard 0
	SlotMap SlotMap         `json:"slot_map"`

	// Moving is true until all replicas are on their assigned nodes and all splits are done.
	Moving bool `json:"moving"`
	// ReplicationFactor is [Settings.ReplicationFactor], or empty if that is [ReplicateToAll].
	ReplicationFactor string `json:"replication_factor,omitempty"`
	// PendingSplits is the number of shards that requested splits have yet to add.
	PendingSplits int `json:"pending_splits,omitempty"`
	// CancelableSplits is the number of pending splits that have not started and can still be canceled.
	CancelableSplits int `json:"cancelable_splits,omitempty"`
	// SplitWaitsFor describes what is blocking the next split, if anything.
	SplitWaitsFor string `json:"split_waits_for,omitempty"`
	// PendingRestore is true while a restore is loading its data, or was interrupted. It has changed nothing yet.
	PendingRestore bool `json:"pending_restore,omitempty"`
	// RestoreProgress is a human-readable description of a running restore's progress. It can be a few seconds old.
	RestoreProgress string `json:"restore_progress,omitempty"`

	// Repairs lists the auto-repair action for each unresponsive member.
	Repairs []Repair `json:"repairs,omitempty"`
	// DamagedFiles is true if a node that responds has damaged/ in its data directory.
	DamagedFiles bool `json:"damaged_files,omitempty"`
	// BucketMemory is [Settings.BucketMemory]. AffordableBucketMemory is the highest value for which all nodes have
	// enough memory.
	BucketMemory           int64 `json:"bucket_memory_bytes,omitempty"`
	AffordableBucketMemory int64 `json:"affordable_bucket_memory_bytes,omitempty"`

	Format Format `json:"format,omitzero"`

	// Enforcement is the cluster-wide enforcement. It is empty while the node has yet to catch up with the catalog.
	Enforcement string `json:"enforcement,omitempty"`

	// DeletedPolicies lists the deleted policies that still hold memory, the largest first.
	DeletedPolicies []DeletedPolicy `json:"deleted_policies,omitempty"`

	// Webhook is the delivery status of warnings. It is zero if the cluster has no webhook URL and no warnings restored
	// from a backup are waiting for one.
	Webhook WebhookStatus `json:"webhook,omitzero"`

	// NoCluster says why the responding node is not in a cluster yet.
	NoCluster string `json:"no_cluster,omitempty"`

	// Removed is true if the cluster has removed the responding node. The other fields may then be out of
	// date, so ask another node.
	Removed bool `json:"removed,omitempty"`

	// Redacted is true if the access token is limited to namespaces or has the take role. Such a token sees only what a
	// client needs to find the leaders: the ids and HTTP addresses of the nodes, whether they are reachable, the
	// leaders, the slot map and Moving. With the read role, it also sees Enforcement.
	Redacted bool `json:"redacted,omitempty"`
}

// Repair describes the action that [Settings.AutoRepair] takes for a member that is unresponsive to all other nodes.
type Repair struct {
	Node   string `json:"node"`
	Action string `json:"action"`
	InMS   int64  `json:"in_ms,omitempty"`  // time until the replacement or move starts
	Reason string `json:"reason,omitempty"` // why the action is none, or why it has failed so far
}

// Values of [Repair.Action].
const (
	RepairReplace = "replace" // the member is replaced by an empty node with the same ID
	RepairJoining = "joining" // the member was removed, and its replacement has not joined yet
	RepairMove    = "move"    // the member's replicas are moved to other nodes until it returns
	RepairMoved   = "moved"   // the replicas have been moved or are being moved
	RepairNone    = "none"    // an operator must act
)

// DeletedPolicy is a deleted policy whose buckets or usage are still stored. Purge the policy to free their memory.
type DeletedPolicy struct {
	Name        string `json:"name"`
	MemoryBytes int64  `json:"memory_bytes"` // as counted against bucket-memory
}

// Format is the version of a cluster's log entries, snapshots and messages between nodes.
type Format struct {
	Active uint8 `json:"active"` // the version that nodes write
	Newest uint8 `json:"newest"` // the newest version that all nodes support; equals Active while a node is unreachable
}

// ClusterNode is one node, as the responding node sees it.
type ClusterNode struct {
	ID        string `json:"id"`
	HTTP      string `json:"http"` // base URL
	Raft      string `json:"raft"` // host:port
	Reachable bool   `json:"reachable"`
	Draining  bool   `json:"draining"`
	Version   string `json:"version"`
	Zone      string `json:"zone,omitempty"`
	// Leaving is true if the node is being removed. With a replication factor, its shards move away first.
	Leaving bool `json:"leaving,omitempty"`
	// Warnings say what an operator must do soon, for example renew a certificate.
	Warnings []string `json:"warnings,omitempty"`
	// Problem says what is wrong with the node, and what to do, for example about a certificate or a full disk.
	Problem string `json:"problem,omitempty"`
	Host
	Load

	// BrokenLinks is the number of running nodes that this node can't connect to.
	BrokenLinks int `json:"broken_links,omitempty"`
	// Backups is nil if the node has no --backup-to, or doesn't respond.
	Backups *BackupStatus `json:"backups,omitempty"`
}

// Host reports a node's disk space and when its certificate expires. Unknown values are zero.
type Host struct {
	DiskFree          uint64    `json:"disk_free_bytes,omitempty"`
	DiskSize          uint64    `json:"disk_size_bytes,omitempty"`
	CertificateExpiry time.Time `json:"certificate_expires_at,omitzero"`
	FsyncIntervalMS   int64     `json:"fsync_interval_ms,omitempty"` // 0 if takes wait for the disk
	// DiskNeeded is the size of the snapshots that the node needs from leaders but has no space for.
	DiskNeeded uint64 `json:"disk_needed_bytes,omitempty"`
	// ShortOfBucketMemory is true if one of the node's warnings is that bucket-memory is filling up.
	ShortOfBucketMemory bool `json:"short_of_bucket_memory,omitempty"`
}

// ShardStatus is the state of one shard.
type ShardStatus struct {
	ID      uint32         `json:"id"`
	Leader  *string        `json:"leader"` // node ID, or null if there is no leader
	Term    uint64         `json:"term"`
	Members []MemberStatus `json:"members"`
	// MovingTo lists the nodes that are due to become voters in the shard, and MovingFrom lists the voters that are due
	// to leave it. Both are set only if the cluster has a replication factor.
	MovingTo   []string `json:"moving_to,omitempty"`
	MovingFrom []string `json:"moving_from,omitempty"`
}

// MemberStatus is the state of one replica of a shard.
type MemberStatus struct {
	ID           string `json:"id"` // node ID
	Voter        bool   `json:"voter"`
	CommitIndex  uint64 `json:"commit_index"`
	AppliedIndex uint64 `json:"applied_index"`
	Lag          uint64 `json:"lag"` // committed entries that it has not applied yet
	// Repairing is true if the replica's files were damaged. It can't vote until the leader has
	// sent it a new copy.
	Repairing bool `json:"repairing,omitempty"`
	// MayHaveLostEntries is true if the replica's machine or volume stopped before the log was synced, which can happen
	// only with --fsync-interval. Until it has caught up, its vote counts only if all voters agree.
	MayHaveLostEntries bool `json:"may_have_lost_entries,omitempty"`
	// Behind is true from when the replica falls seconds behind its leader until it catches up. During that time, it
	// doesn't count toward the shard's fault tolerance.
	Behind bool `json:"behind,omitempty"`
}

// ReadinessCheck is one of the conditions that GET /readyz reports, each on a line of text.
type ReadinessCheck struct {
	Name   string
	OK     bool
	Detail string // why it failed
}

// MemberRequest is the body of POST /v1/cluster/members. It describes the node to add. If the node is
// in [Cluster.Waiting], the id is enough.
type MemberRequest struct {
	ID   string `json:"id"`
	Raft string `json:"raft,omitempty"` // host:port
	HTTP string `json:"http,omitempty"` // base URL
}

// TransferRequest is the optional body of POST /v1/cluster/shards/{id}/transfer.
type TransferRequest struct {
	To string `json:"to,omitempty"` // node ID; "" picks the least loaded voter
}

// TransferResponse is the response to a [TransferRequest]. It is sent once the new leader is serving.
type TransferResponse struct {
	Shard  uint32 `json:"shard"`
	Leader string `json:"leader"`
}

// Version is the response to GET /v1/version.
type Version struct {
	Version   string `json:"version"`
	GoVersion string `json:"go_version"`
	Revision  string `json:"revision,omitempty"` // Git commit

	// ClusterID lets a caller check which cluster answers at an address before it sends an access token.
	// It is empty until the node belongs to a cluster.
	ClusterID string `json:"cluster_id,omitempty"`
}

// Check returns an [InvalidRequest] problem if the id or an address is malformed. It accepts a request
// that has only an id.
func (m *MemberRequest) Check() error {
	if err := CheckNodeID(m.ID); err != nil || *m == (MemberRequest{ID: m.ID}) {
		return err
	}
	host, port, err := net.SplitHostPort(m.Raft)
	n, errPort := strconv.ParseUint(port, 10, 16)
	if err != nil || errPort != nil || n == 0 || host == "" || !isPrintableAddr(m.Raft) {
		return NewProblem(InvalidRequest, "raft: invalid address %.140q; use host:port, such as 10.0.0.4:9101", m.Raft)
	}
	if u, err := url.Parse(m.HTTP); err != nil || !isPrintableAddr(m.HTTP) || !isBaseURL(u) {
		return NewProblem(InvalidRequest, "http: invalid URL %.140q; use a base URL such as http://10.0.0.4:8101",
			m.HTTP)
	}
	return nil
}

// isBaseURL reports whether u consists of an HTTP scheme, a host and nothing else.
func isBaseURL(u *url.URL) bool {
	return (u.Scheme == "http" || u.Scheme == "https") && u.Host != "" && *u == url.URL{Scheme: u.Scheme, Host: u.Host}
}

// isPrintableAddr reports whether an address has a plausible length and is safe to print on a terminal. It
// may come from an untrusted node.
func isPrintableAddr(addr string) bool {
	return len(addr) <= len("https://:65535")+253 &&
		!strings.ContainsFunc(addr, func(r rune) bool { return r <= ' ' || r > '~' })
}

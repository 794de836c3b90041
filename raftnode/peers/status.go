package peers

import (
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/cluster/diskspace"
	"github.com/rlstore/rlstore/raftnode/member"
)

// Status is what a node tells the others about itself.
type Status struct {
	member.Member
	api.Host
	api.Load
	ClusterID       string          `json:"cluster_id,omitempty"` // hex; empty until the node is in a cluster
	Zone            string          `json:"zone,omitempty"`
	Version         string          `json:"version"`
	WallClock       int64           `json:"clock"` // its wall clock, nanoseconds since 1970
	MustNotLead     bool            `json:"draining,omitempty"`
	Warnings        []string        `json:"warnings,omitempty"` // see api.ClusterNode
	Problem         string          `json:"problem,omitempty"`  // see api.ClusterNode
	BootstrapExpect int             `json:"expect,omitempty"`   // --bootstrap-expect
	Shards          int             `json:"shards,omitempty"`   // --shards
	Memory          int64           `json:"memory,omitempty"`   // bytes that it may use; 0 if unknown
	Replicas        []ReplicaStatus `json:"groups,omitempty"`
	// DamagedFiles says that its data directory has damaged/.
	DamagedFiles bool `json:"damaged_files,omitempty"`
	// Cramped says that the disk has been low, and would soon be again if replicas moved back.
	Cramped bool `json:"cramped,omitempty"`
	// LacksCatalog says that the node rejects takes, because its copy of the catalog isn't usable.
	LacksCatalog bool `json:"lacks_catalog,omitempty"`
	// RootTokenFingerprint is empty if the node has no root token.
	RootTokenFingerprint string `json:"root_token,omitempty"`
	// WebhookFingerprint is empty if the node has no webhook secret.
	WebhookFingerprint string `json:"webhook_fingerprint,omitempty"`
	// Webhook covers the shards that the node leads.
	Webhook api.WebhookStatus `json:"webhook,omitzero"`
	// Backups is nil if the node saves none.
	Backups *api.BackupStatus `json:"backups,omitempty"`
	// RestoreProgress is set while the node coordinates a restore.
	RestoreProgress string `json:"restore_progress,omitempty"`
	// FailedRepair is what auto-repair has just tried in vain, if the node leads the catalog.
	FailedRepair *api.Repair `json:"failed_repair,omitempty"`
	// Silences is the node's [Tracker.Silences].
	Silences map[member.ID]time.Duration `json:"silences_ns,omitempty"`
	// Speed is the node's [Tracker.Speed].
	Speed *Speed `json:"speed,omitempty"`
	// Format is the cluster's format as far as the node knows.
	Format uint8 `json:"format,omitempty"`
	// NewestFormat is the newest format that the node knows.
	NewestFormat uint8 `json:"newest_format"`
	// Joiners are other nodes that contacted this one while neither of them had a cluster.
	Joiners []member.Member `json:"new_nodes,omitempty"`
	// Doubt says why a node without a cluster must not help to start one, or is empty.
	Doubt string `json:"doubt,omitempty"`
	// EventEntries counts the entries with events that this process has applied; see package relay.
	EventEntries uint64 `json:"events,omitempty"`
	// ProcessID is random at each start. It distinguishes two processes with the same member id.
	ProcessID string `json:"process"`
	// Serial counts the statuses that the process has sent, as they can overtake each other.
	Serial uint64 `json:"serial,omitempty"`

	Notices
	Observation `json:"-"`
}

// Notices concern the node that sent the status request. They appear only in answers.
type Notices struct {
	// YouAreRemoved says that the cluster has removed the sender.
	YouAreRemoved bool `json:"you_are_removed,omitempty"`
	// DuplicateAt is the address of another process that is running as the same node.
	DuplicateAt string `json:"other_at,omitempty"`
}

// Observation is what this node records about a status that it asked for. It is never sent.
type Observation struct {
	// AskedAt is when the request was sent. The answer may have arrived much later, for example if
	// the process was frozen.
	AskedAt time.Time
	// WallOffset is the peer's wall clock minus this node's steady clock, at the same moment.
	WallOffset int64
	HeardAt    int64    // this node's steady clock when the answer arrived
	caughtUp   []uint32 // the groups that the peer could store, and had caught up with; see lag.go
	behind     []uint32 // see IsBehind
}

// IsBehind reports whether the node's replica has lagged by seconds or has restarted, and has yet to catch up. A
// majority that needs it would stall.
func (o *Observation) IsBehind(group uint32) bool { return slices.Contains(o.behind, group) }

// isAnswer reports whether this node asked for the status. If not, the status came with the peer's own request.
func (s *Status) isAnswer() bool { return !s.AskedAt.IsZero() }

// ReplicaStatus is the state of a node's replica of a group.
type ReplicaStatus struct {
	Group   uint32    `json:"id"`
	Term    uint64    `json:"term"`
	Leader  member.ID `json:"leader,omitempty"` // as far as this replica knows
	Commit  uint64    `json:"commit"`
	Applied uint64    `json:"applied"`
	// Replaying says that the replica is still applying committed entries from before its start.
	Replaying bool `json:"replaying,omitempty"`
	// LastCommand is the index of the last command that the state machine has applied.
	LastCommand uint64 `json:"command"`
	Serving     bool   `json:"serving,omitempty"` // it is the leader and is serving
	// Timestamp is that of LastCommand, and TimestampAge is the cluster time since then. Only the catalog's replicas set them.
	Timestamp    uint64 `json:"stamp,omitempty"`
	TimestampAge uint64 `json:"stamp_age,omitempty"`
	// AwaitsDemotion says that the replica has lost its data, and that the leader has yet to take its vote away.
	AwaitsDemotion bool `json:"lost,omitempty"`
	// Repairing says that the replica has lost its data and has yet to get its vote back.
	Repairing bool `json:"repairing,omitempty"`
	// MayHaveLostLog says that the replica may have lost the end of its log, and has yet to catch up.
	MayHaveLostLog bool `json:"unsure,omitempty"`
	// Incomplete says that the replica lacks entries that this node confirmed before it lost or dropped its files.
	Incomplete bool `json:"incomplete,omitempty"`
	// PreparesFork says that the replica is still dividing its tables for the next fork.
	PreparesFork bool `json:"prepares_fork,omitempty"`
	// SlowDisk says that a write of entries is stuck, or was lately.
	SlowDisk bool `json:"slow_disk,omitempty"`
	// Unconfirmed is how long the catalog's leader has not heard from a majority. Another may have replaced it since.
	Unconfirmed time.Duration `json:"unconfirmed_ns,omitempty"`
	// Voters and Nonvoters are sorted. They are only sent if some nodes may lack the group.
	Voters    []member.ID `json:"voters,omitempty"`
	Nonvoters []member.ID `json:"nonvoters,omitempty"`
}

// CanVote reports whether the replica's vote would count, if it is a voter.
func (r ReplicaStatus) CanVote() bool { return !r.AwaitsDemotion && !r.MayHaveLostLog }

// CanStore reports whether a group can count on the node's replica: it is open and intact, keeps up, and has
// disk space.
func (s *Status) CanStore(group uint32) bool {
	r, ok := s.Replica(group)
	return ok && r.CanVote() && !s.IsBehind(group) && diskspace.CanStore(s.Host)
}

// Replica returns the state of the node's replica of a group.
func (s *Status) Replica(group uint32) (r ReplicaStatus, ok bool) {
	if i := slices.IndexFunc(s.Replicas, func(r ReplicaStatus) bool { return r.Group == group }); i >= 0 {
		return s.Replicas[i], true
	}
	return r, false
}

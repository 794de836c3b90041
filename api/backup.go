package api

import "time"

// Backup is a snapshot that a node has saved to its --backup-to destination.
type Backup struct {
	Name      string    `json:"name"`       // rlstore-CLUSTER-TIME.snap
	ClusterID string    `json:"cluster_id"` // of the cluster that saved it
	SavedAt   time.Time `json:"saved_at"`
	SizeBytes int64     `json:"size_bytes"`
}

// BackupList is the response to GET /v1/snapshot/backups.
type BackupList struct {
	NodeID      string   `json:"node_id"`    // the responding node
	ClusterID   string   `json:"cluster_id"` // the responding node's cluster
	Destination string   `json:"destination"`
	Backups     []Backup `json:"backups"` // from all clusters, oldest first
}

// BackupStatus describes the state of a node's backup destination.
type BackupStatus struct {
	Destination string `json:"destination"`
	// Last is the newest backup of this cluster, if there is one, and AgeMS is its age.
	Last  *Backup `json:"last,omitempty"`
	AgeMS int64   `json:"age_ms,omitempty"`
	// Problem says why the last attempt has failed, or that two intervals have passed without a backup.
	Problem string `json:"problem,omitempty"`
	// OfOtherCluster is the newest backup saved by another cluster. It is set only while this cluster might be
	// replacing one that lost all its data: for a day or while AwaitsRestore is true, but never after a restore.
	OfOtherCluster *Backup `json:"of_other_cluster,omitempty"`
	// OfOtherClusters lists the newest backup of each other cluster, newest first. It is set whenever OfOtherCluster
	// is, and is a pointer so that BackupStatus stays comparable.
	OfOtherClusters *[]Backup `json:"of_other_clusters,omitempty"`
	// AwaitsRestore is true while takes fail as in an outage, which lasts until you restore a backup or create a
	// policy.
	AwaitsRestore bool `json:"awaits_restore,omitempty"`
	// RestoreNeedsForce is true if this cluster has policies or buckets, which restoring OfOtherCluster would replace.
	RestoreNeedsForce bool `json:"restore_needs_force,omitempty"`
}

// AwaitsRestore is the text that follows [LacksPolicies] in the detail of a [NoLeader] problem if the cluster may have
// lost all its data. [Problem.Undecided] is derived from this text, so it must not change.
const AwaitsRestore = "the cluster is waiting for a restore"

// PreferBackup is a Prefer header value that makes a forced restore fail if the node can't first back up the current
// data. The resulting problem is a [Conflict] whose detail begins with [NoBackupFirst]. It has no effect on a node that
// saves no backups.
const PreferBackup = "handling=strict"

// NoBackupFirst begins the detail of the problem returned when a restore with [PreferBackup] can't save its backup.
const NoBackupFirst = "the current data could not be backed up"

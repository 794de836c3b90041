package api

import "time"

// Backup is a snapshot that a node has saved to its --backup-to.
type Backup struct {
	Name      string    `json:"name"`       // rlstore-CLUSTER-TIME.snap
	ClusterID string    `json:"cluster_id"` // of the cluster that saved it
	SavedAt   time.Time `json:"saved_at"`
	SizeBytes int64     `json:"size_bytes"`
}

// BackupList is the response to GET /v1/snapshot/backups.
type BackupList struct {
	NodeID      string   `json:"node_id"`    // the responding node
	ClusterID   string   `json:"cluster_id"` // its cluster
	Destination string   `json:"destination"`
	Backups     []Backup `json:"backups"` // of all clusters, the oldest first
}

// BackupStatus says what a node knows about its destination for backups.
type BackupStatus struct {
	Destination string `json:"destination"`
	// Last is the newest backup of this cluster, if there is one, and AgeMS is its age.
	Last  *Backup `json:"last,omitempty"`
	AgeMS int64   `json:"age_ms,omitempty"`
	// Problem says why the last attempt has failed, or that two intervals have passed without a backup.
	Problem string `json:"problem,omitempty"`
	// OfOtherCluster is the newest backup of another cluster. It is only set while this cluster may have started after a total
	// loss: for a day or while AwaitsRestore is true, and until a restore.
	OfOtherCluster *Backup `json:"of_other_cluster,omitempty"`
	// OfOtherClusters is set at the same times. It has the newest backup of each other cluster, the newest first.
	// It is a pointer so that programs can compare a BackupStatus.
	OfOtherClusters *[]Backup `json:"of_other_clusters,omitempty"`
	// AwaitsRestore is true if takes fail as in an outage, until a restore or the first policy.
	AwaitsRestore bool `json:"awaits_restore,omitempty"`
	// RestoreNeedsForce is true if this cluster has policies or buckets, which restoring OfOtherCluster would replace.
	RestoreNeedsForce bool `json:"restore_needs_force,omitempty"`
}

// AwaitsRestore follows [LacksPolicies] in the detail of [NoLeader] from a cluster that may have lost all its data.
// The packages for Node.js and Python look for this text, so it must not change.
const AwaitsRestore = "the cluster is waiting for a restore"

// PreferBackup is the value of the Prefer header with which a forced restore fails, instead of going on, if the node
// can't save a backup first. The problem is a [Conflict] whose detail begins with [NoBackupFirst].
const PreferBackup = "handling=strict"

// NoBackupFirst is explained at [PreferBackup].
const NoBackupFirst = "the current data could not be backed up"

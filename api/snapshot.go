package api

import "time"

// MediaSnapshot is the media type of snapshots.
const MediaSnapshot = "application/vnd.rlstore.snapshot"

// Snapshot describes a snapshot of a cluster.
type Snapshot struct {
	ClusterID string           `json:"cluster_id"` // of the cluster that saved it
	SavedAt   time.Time        `json:"saved_at"`
	Shards    int              `json:"shards"`
	Policies  []SnapshotPolicy `json:"policies"` // sorted by name
	// OtherBuckets is the number of buckets without a policy: it was deleted, or the limits were in a
	// request.
	OtherBuckets int `json:"other_buckets"`
	// Tokens has the sorted names of the snapshot's access tokens, if it was saved with them.
	Tokens []string `json:"tokens,omitempty"`
	// SkippedTokens lists those of Tokens that the cluster doesn't accept after a restore.
	SkippedTokens []string `json:"skipped_tokens,omitempty"`
}

// SnapshotPolicy is a policy in a snapshot.
type SnapshotPolicy struct {
	Name    string `json:"name"`
	Buckets int    `json:"buckets"`
}

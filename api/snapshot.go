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
	// UnconfirmedLeases is the number of leases whose usage had not been reported. A restore leaves their tokens as
	// [Usage.Unconfirmed], until the processes that hold them report to the restored cluster.
	UnconfirmedLeases int `json:"unconfirmed_leases,omitempty"`
	// Tokens has the sorted names of the snapshot's access tokens, if it was saved with them.
	Tokens []string `json:"tokens,omitempty"`
	// SkippedTokens lists the entries of Tokens that the cluster doesn't accept after a restore.
	SkippedTokens []string `json:"skipped_tokens,omitempty"`
	// SkipReasons has the reason for each of SkippedTokens.
	SkipReasons map[string]SkipReason `json:"skip_reasons,omitempty"`
	// RevokedTokens has the sorted names of the access tokens that a restore has removed from the cluster. An earlier
	// restore had added them, and the snapshot lists them as revoked.
	RevokedTokens []string `json:"revoked_tokens,omitempty"`
	// SkippedSettings lists the settings whose values after a restore differ from the values in the snapshot.
	SkippedSettings []SkippedSetting `json:"skipped_settings,omitempty"`
	// PreviousBackup names the backup of the data that a forced restore replaced. If the node failed to save it,
	// BackupError says why.
	PreviousBackup string `json:"previous_backup,omitempty"`
	BackupError    string `json:"backup_error,omitempty"`
}

// SkippedSetting is a setting that a restore skipped.
type SkippedSetting struct {
	Name string `json:"name"` // bucket-memory, shards, replication-factor, webhook-url, enforcement or auth
	// Saved and Current are its values in the snapshot and in the cluster. For webhook-url, they are only "set" or "off",
	// because a URL may be a secret.
	Saved   string `json:"saved"`
	Current string `json:"current"`
}

// SkipReason says why a restore didn't add an access token.
type SkipReason string

// The reasons why a restore skips an access token.
const (
	SkipRevoked   SkipReason = "revoked"
	SkipExpired   SkipReason = "expired"
	SkipNameInUse SkipReason = "name_in_use" // the cluster has another token with that name
)

// SnapshotPolicy is a policy in a snapshot.
type SnapshotPolicy struct {
	Name    string `json:"name"`
	Buckets int    `json:"buckets"`
	Bans    int    `json:"bans,omitempty"`
}
